//! The [coverage marks](faultline_protocol::mark) of the testbed.
//!
//! Each is named by a scenario in `tests/fixtures/no-bugs`, or by a golden test in this crate's
//! tests. A case that a rule and a cause describe fully needs no mark, because a test can name that
//! ruling.

faultline_protocol::marks! {
    /// The special cases of the checker, the runner, the golden tests and the cross-check.
    pub enum Mark {
        /// A partition that does not recover gets a leader with a lower high watermark.
        NewLeaderHasCommittedLess,
        /// A cancelled reassignment removes every member of the ISR.
        CancellationReplacesIsr,
        /// A cancelled reassignment puts a replica into an empty ISR.
        CancellationFillsEmptyIsr,
        /// An internal topic has an unclean election, because the brokers' default was changed.
        UncleanByChangedDefault,
        /// A controller keeps an ELR, and knows another `min.insync.replicas` than the last one.
        ControllersDifferOnMinIsr,
        /// The last known leader would be elected, but has no replica.
        LastLeaderWithoutReplica,
        /// A controller leaves its epoch early, because its clock has jumped forward.
        QuorumTimerEndsEarly,
        /// A broker loads the log of a partition that the controller has never made.
        StrayLogLoaded,
        /// A broker finds a log twice, because a directory has failed at the end of its move.
        LogInTwoDirectories,
        /// The winner of an unclean election begins with a short log after it was deposed.
        UncleanLeaderWakesLate,
        /// A broker that was elected twice hears of the first election, and lacks records.
        LossAtFirstOfTwoElections,
        /// A broker begins to lead, and has not heard of an unclean change in a later epoch.
        TakeoverBeforeUncleanChange,
        /// A bad disk has left a hole in the uncommitted part of a new leader's log.
        HoleAboveHighWatermark,
        /// The winner of an unclean election has a damaged log.
        UncleanLeaderWithHoles,
        /// A follower has records of another epoch than its leader, where a damaged cache is wrong.
        WrongEpochsHideDivergence,
        /// A deposed leader commits its own records at offsets that its successor has filled.
        DeposedLeaderServesOn,
        /// A log needs no recovery after a crash, because that process had never loaded it.
        OfflineDirectoryStaysClean,
        /// A group waits for a transaction that has its offsets, and that may stay open.
        GroupAwaitsPendingOffsets,
        /// Only a corrupt batch that was served earlier explains why a consumer is stuck.
        ConsumerStaysAtCorruptBatch,
        /// A record is followed in its committed copy, although a later epoch has one too.
        CommittedCopyPreferred,
        /// A send in doubt and a successful one have the same value at the same offset.
        SameValueAtLostOffset,
        /// A consumer has passed an offset before the loss that gave it another record.
        OffsetFilledAfterSkip,
        /// A send without an offset stands at a copy from before the event that allows it.
        SendStandsAtEarlierCopy,
        /// An aborted record was acknowledged as the duplicate of another batch.
        TakenForDuplicate,
        /// A record is replaced by one that a deposed leader appended before it led again.
        OldEpochCommittedLater,
        /// A member's position was invalid during the commit after its batch.
        CommitLeavesPartitionOut,
        /// A record counts for compaction, although it was aborted after its commit was lost.
        CommitMarkerLost,
        /// A replica has its own batch where compaction has removed the committed one.
        DivergedUnderCompaction,
        /// A member writes an output twice, because its position in the input was moved back.
        InputReadAgain,
        /// A batch is rejected after an event that already allowed its producer a new epoch.
        RejectionRenewsNewEpoch,
        /// A leader rejects the retry of a batch that it has forgotten, and that was compacted.
        LateRetryOfCompactedBatch,
        /// A producer fails for good, because its coordinator does not know its id.
        ProducerIdUnknown,
        /// A static member is fenced, because it got its id while a coordinator took over.
        NewIdDuringTakeover,
        /// A static member is fenced while a deposed coordinator still serves.
        DeposedCoordinatorFences,
        /// A group need not read a new partition, because its metadata may stay old.
        PartitionBeyondOldMetadata,
        /// A static member has missed a rebalance, and still has a partition that another got.
        MissedCooperativeRebalance,
        /// A static member returns with a new id, and a partition that it had is without an owner.
        StaticMemberReturnsWithNewId,
        /// A rebalance is in time only because a member has stopped during it.
        StopProlongsRebalance,
        /// A member that still has the deleted topic overwrites a commit for the next one.
        CommitUnderOldTopicId,
        /// A consumer of a recreated topic moves back to the end of the deleted log.
        ValidatedAgainstDeletedTopic,
        /// A deposed coordinator adds partitions to a transaction.
        OpenedByDeposedCoordinator,
        /// A batch fails during an abort, and leaves a gap in the sequences.
        BatchFailsDuringAbort,
        /// A coordinator has written the marker of an abort that its successor does not have.
        LostAbortHasMarker,
        /// A marker seems not to be awaited, but a deposed coordinator has spoken.
        DeposedCoordinatorCompletes,
        /// A marker is late, because a leader that could not serve was only just replaced.
        MarkerHeldByFormerLeader,
        /// A share group that its coordinator has forgotten is fenced by its old state.
        ForgottenShareGroupFenced,
        /// A forgotten share group passes the records of a partition that was added.
        AddedPartitionForgotten,
        /// No leader has asked for a share state, and a partition of its topic is offline.
        UnknownShareStateOffline,
        /// The run waits beyond its usual time for a follower that still advances.
        SlowFollowerAwaited,
        /// The run waits beyond its usual time for a consumer that still advances.
        SlowConsumerAwaited,
        /// The run waits for a group that polls nothing new, but still commits.
        RereadingMemberAwaited,
        /// The final read waits until the leader of a deleted topic has heard of that.
        LeaderOfDeletedTopicAwaited,
        /// A member has got records while the run waited for other consumers.
        LateWorkAwaited,
        /// The probe waits for a message that is held back for more than ten seconds.
        HeldMessageAwaited,
        /// The check of all copies waits for a broker that is still starting.
        RecoveryAwaited,
        /// A broker still has a corrupt batch of a deleted topic.
        TornLogOfDeletedTopic,
        /// A producer without a delivery timeout is stopped, so that its run can end.
        EndlessProducerStopped,
        /// The final read begins while a deposed leader still serves.
        FinalReadBesideDeposedLeader,
        /// A resend moves to a recreated topic, and an earlier send counts in the deleted one.
        ResendMovesToNewTopic,
        /// A combined node starts while the controller of its old process is still stopping.
        NodeStartsWhileControllerStops,
        /// A golden test meets a copy that a leader appended after its replica was moved away.
        AppendAfterMove,
        /// A copy goes with its disk, and its broker never speaks of the partition again.
        DiskReplacedUnreported,
        /// A broker has lost power with an unflushed copy, and never loads that log again.
        CopyStaysInDoubt,
        /// Only the batches that failed before they were sent explain a time of lingering.
        BatchesFailUnsent,
        /// A lagging follower first copies the batch of another leader at the same offset.
        FollowerCopiesOtherEpoch,
        /// A lagging follower copies a batch after compaction has changed it.
        FollowerCopiesCompactedBatch,
        /// A member finishes a record before the transaction of one that had it earlier.
        LaterDeliveryFinishesFirst,
        /// A transaction finishes a record, and its member never learns of that.
        FinishedUnknowingly,
        /// A share group gives one copy of a record up, and processes another.
        ExhaustedDuplicate,
        /// A copy has survived a power loss, which shows only after its replica was removed.
        RemovedCopySurvivesPowerLoss,
        /// A broker loads a record that is below its log start.
        LoadedBelowLogStart,
        /// A mirror has copied a record from the successor of a deleted topic.
        CopiedFromRecreatedTopic,
        /// A record that is repeated after a failover was first processed in a deleted topic.
        ProcessedInDeletedTopic,
        /// A golden test meets a record that its group has processed only after the failover.
        ProcessedOnlyOnTarget,
        /// A run stops waiting for a mirror, because a partition that it needs has halted.
        MirrorAwaitsHaltedPartition,
        /// A run is unfinished, because the target of its mirror cannot be read.
        TargetUnreadable,
    }
}
