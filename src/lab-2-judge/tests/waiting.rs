//! The reasons for which a partition or a client may wait after all faults have ended.

stories! {
    only_a_rotten_disk_of_the_leader_or_of_each_absent_replica_keeps_a_partition_waiting: "
        healthy; fault rot broker-{2|1|3}; elect 2/1 23
        check whole ! liveness{=UntrustedDisk|=UntrustedDisk|}; check readable ! unreadable{=UntrustedDisk||}";

    a_rotten_file_of_another_partition_keeps_away_only_a_broker_that_could_not_load_it: "
        healthy; elect 1/0 13 in=other-0; b2 follows 0 in=other-0; isr 1/0 13; fault rot broker-2 in=other-0
        b2 crashes; fence 2; b2 starts; {|b2 reloads in=other-0}; check whole ! liveness{=UntrustedDisk|}";

    nobody_may_lead_once_min_insync_replicas_changed_while_the_isr_was_empty: "
        healthy; c1 subscribes; isr -/1 -; {clear-elr|}; wait 31
        check whole ! liveness{=ElrCleared|}; check readable ! unreadable{=ElrCleared|}
        p1 times-out ! send-stuck{=ElrCleared|}; c3 stays-at 0 ! stuck-consumer{=ElrCleared|}";

    a_cleared_elr_excuses_nothing_while_somebody_may_lead_or_once_somebody_has_led: "
        healthy; {isr -/1 2; clear-elr|clear-elr; isr -/1 -|isr -/1 -; clear-elr; elect 1/2 1; isr -/3 -}
        check whole ! liveness";

    a_replica_that_moved_away_and_may_still_lead_leaves_a_partition_without_a_leader: "
        healthy; isr -/1 - replicas=23 last=3 elr={1|12|-}; check whole ! liveness{=EligibleButMoved||}";

    a_reader_may_be_stuck_on_what_a_rotten_leader_of_the_final_read_served: "
        healthy; fault rot broker-2; elect 2/1 123; {phase final-read|}; elect 1/2 123
        check readable ! unreadable{=UntrustedDisk|}; check whole ! liveness";

    a_late_registration_locks_out_a_fenced_broker_until_it_restarts: "
        healthy; elect 2/1 23; fence 1; b1 starts; fence 1 epoch=7; b1 registered 7
        {|fence 1 epoch=8|unfence 1; fence 1 epoch=8|fence 1 epoch=8; b1 starts; fence 1 epoch=9; b1 registered 9}
        check whole ! liveness{|=LockedOut||}";

    a_condition_that_the_last_event_has_ended_excuses_nothing: "
        healthy; isr 1/0 13; unregister 2; {|b2 starts}; check whole ! liveness{=Unregistered|}";

    a_partition_is_unreadable_only_if_too_few_replicas_may_return: "
        set orders min.insync.replicas 2; healthy; elect 2/1 2; fence 1; fence 1 epoch=8; {|fence 3; fence 3 epoch=9}
        check readable ! unreadable{|=LockedOut}";

    a_group_is_stuck_only_if_too_few_replicas_of_its_coordinator_may_return: "
        set cluster min.insync.replicas 2; elect 2/0 23; elect 2/0 2 replicas={12|123} in=offsets-0
        fence 1; fence 1 epoch=8; c1 subscribes; check owners ! stuck-group{=LockedOut|}";

    a_batch_expires_only_while_a_fault_is_in_force_or_others_are_accepted: "
        healthy; {||begin crash broker-1|b1 acks 1}; wait {31|29|31|31}; p1 times-out {! send-stuck|||}";

    a_disk_fault_lasts_while_the_broker_that_it_halted_is_down: "
        healthy; isr 1/0 13; {b2 loses-dir; fence 2|fence 2|b2 loses-dir|b2 loses-dir; fence 2; b2 starts}
        wait 91; p1 times-out {|! send-stuck|! send-stuck|! send-stuck}";

    a_consumer_waits_only_for_records_that_are_not_committed: "
        healthy; wait 280; b123 appends c@2; b1 hw 3; c3 leaves {1 ! stuck-consumer|2}";

    a_consumer_waits_only_for_faults_of_servers_and_of_itself: "
        healthy; begin crash {broker-1|broker-1|producer-1|consumer-3}; wait {10|210|210|210}
        end crash {broker-1|broker-1|producer-1|consumer-3}; at 280000; c3 leaves 1 {! stuck-consumer||! \
        stuck-consumer|}";

    a_forgotten_rebalance_stops_only_a_partition_without_an_owner: "
        healthy; elect 1/0 12 in=offsets-0; c1 subscribes; c1 joins 3; {||c1 owns 3}; group downgraded 3
        {elect 2/1 12 in=offsets-0||elect 2/1 12 in=offsets-0}; check positions ! \
        stuck-consumer{=RebalanceForgotten||}";

    a_group_lacks_its_offsets_topic_only_without_a_controller: "
        healthy; q1 elected 1 0; q1 keeps 2; q1 stores 1 1; {|q2 stores 1 1}; q1 resigns 1; c1 subscribes
        check owners ! stuck-group{=RemovedLeaderNeeded|}";

    a_group_reads_to_the_end: "
        healthy; c1 subscribes; c1 processes a@0 {|b@1}; check positions {! stuck-consumer|}";

    a_coordinator_that_was_down_until_the_faults_ended_excuses_one_more_rebalance: "
        healthy; elect 2/0 2 in=offsets-0; c1 subscribes; c1 owns 1; c1 releases; elect 1/0 12 in=other-0
        fault rot broker-2 in=other-0; {b2 loses-dir||b2 loses-dir}; wait 200
        phase healed; b2 starts; wait {5|5|100}; c1 owns 2 ! unowned-too-long{=UntrustedDisk||}";

    a_coordinator_that_went_down_excuses_no_earlier_wait: "
        healthy; elect 2/0 2 in=offsets-0; c1 subscribes; c1 owns 1; c1 releases; elect 1/0 12 in=other-0
        wait {50|100}; fault rot broker-2 in=other-0; b2 loses-dir; wait 200
        phase healed; b2 starts; wait 5; c1 owns 2 ! unowned-too-long{=UntrustedDisk|}";
}
