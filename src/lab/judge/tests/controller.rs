//! The decisions of the controller, and its quorum.

stories! {
    a_partition_epoch_is_used_once: "
        healthy; isr 1/0 123 partition-epoch={0 ! partition-epoch-went-back|1}";

    a_broker_epoch_never_goes_back: "unfence 2 epoch=7; unfence 2 epoch={6 ! \
        broker-epoch-went-back|7}";

    a_fenced_broker_is_in_no_isr: "healthy; isr 1/0 {123|12}; fence 3; wait 1 {! fenced-in-isr|}";

    a_fenced_broker_leads_nothing_but_stays_the_last_member_of_an_isr: "
        healthy; isr {1|-}/1 1; fence 1; wait 1 {! fenced-leader|}";

    only_an_orderly_stop_keeps_a_restarted_broker_eligible: "
        healthy; isr 1/0 1 elr=3; fence 3; {|b3 shuts-down}; fence 3 epoch=2; wait 1 \
        {! unclean-in-elr|}";

    a_dead_broker_is_fenced_after_its_session_unless_the_controller_is_disturbed: "
        b3 crashes; {||begin crash controller}; wait {15|40 ! not-fenced|40}";

    a_majority_has_each_committed_metadata_record: "
        q1 elected 1 0; q1 stores 1 1; {|q2 stores 1 1}; q1 commits 1 0 {! metadata-minority|}";

    a_new_active_controller_has_all_committed_metadata: "
        q1 elected 1 0; q1 stores 1 2; q2 stores 1 2; q1 commits 1 1; q3 elected 2 {1 ! \
        metadata-lost|2}";

    a_deposed_controller_resigns_soon: "
        q1 elected 1 0; q2 elected 2 0; wait {5|3}; q1 resigns 1; check resignations \
        {! not-resigned|}";

    a_controller_that_removes_itself_may_be_needed_but_no_other: "
        healthy; isr 1/0 1; q1 elected 1 0; q1 keeps {2|1}; q1 stores 1 1; q1 resigns 1
        check whole ! liveness{=RemovedLeaderNeeded|}";
}
