//! Coverage marks, as in rust-analyzer and TigerBeetle. The code of a rare case hits a mark, and
//! the test of that case fails if its run has not hit it.
//!
//! A mark belongs where its special case decides something, and not where it is only considered.
//! No decision reads a mark, and no trace, digest or report has one. The testbed declares its
//! own marks in `faultline_checker::Mark`, so that a new one does not compile Kafka again.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// The names of the marks that some work has hit.
pub type Marks = BTreeSet<&'static str>;

thread_local! {
    static HIT: RefCell<Marks> = const { RefCell::new(Marks::new()) };
}

/// Does some work, and also returns the marks that it has hit on this thread.
pub fn collect<T>(work: impl FnOnce() -> T) -> (T, Marks) {
    let earlier = HIT.take();
    let result = work();

    (result, HIT.replace(earlier))
}

#[doc(hidden)]
#[cold]
pub fn hit(name: &'static str) {
    HIT.with_borrow_mut(|marks| marks.insert(name));
}

/// Declares an enum of coverage marks. The name of a mark is that of its variant.
#[macro_export]
macro_rules! marks {
    ($(#[$meta:meta])* pub enum $name:ident { $($(#[$doc:meta])* $mark:ident,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name {
            $($(#[$doc])* $mark,)+
        }

        impl $name {
            pub const NAMES: &[&str] = &[$(stringify!($mark),)+];

            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }

            /// Notes that this case has occurred.
            pub fn hit(self) {
                $crate::mark::hit(self.name());
            }

            #[inline]
            pub fn hit_if(self, has_occurred: bool) {
                if has_occurred {
                    self.hit();
                }
            }
        }
    };
}

marks! {
    /// The rare decisions of Kafka's servers and clients that a regression test is about.
    pub enum KafkaMark {
        /// A controller is deposed before it has become active.
        DeposedBeforeActive,
        /// A timer ends within the last session of a member that is gone.
        TimerOfReplacedMember,
        /// The timer of a rebalance reaches a group that is not preparing one.
        JoinTimerWithoutRebalance,
        /// A coordinator does not know the producer whose batch it is asked to verify.
        VerificationRejected,
        /// The last batch of a transaction runs out of retries without a leader.
        UnreachableInTransaction,
        /// A record finds no memory while the end of its transaction waits for it.
        CommitWaitsForMemory,
        /// A full batch would not fit into the queue of its library.
        BatchLargerThanBuffer,
        /// A part of a split batch gets new sequences before its first attempt.
        SplitBatchRenumbered,
        /// A producer sends in a new epoch before it has reported an earlier outcome.
        NewEpochBeforeReport,
        /// Only a batch that expires during an abort makes the producer ask for a new epoch.
        DoubtDuringAbort,
        /// A heartbeat between records takes longer than its interval.
        HeartbeatOutlastsInterval,
        /// A log cannot be opened in the directory to which it was moved.
        MovedCopyUnreadable,
        /// The marker of a clean shutdown cannot be written.
        ShutdownMarkerFails,
        /// The oldest segment is empty, in a log that is smaller than `retention.bytes`.
        EmptySegmentBelowSizeLimit,
        /// A member closes during a rebalance, so it cannot send its last commit.
        CloseDuringRebalance,
        /// A client needs another topic while its Metadata request is in flight.
        TopicAddedDuringRefresh,
        /// A consumer retries a commit because of a partition that is gone.
        CommitRetriedForUnknownPartition,
        /// A member releases partitions during a commit that began after its listener was called.
        CommitAfterListener,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_gets_only_the_marks_that_it_has_hit_itself() {
        KafkaMark::DeposedBeforeActive.hit();

        let (inner, outer) = collect(|| {
            KafkaMark::BatchLargerThanBuffer.hit_if(true);
            KafkaMark::CommitWaitsForMemory.hit_if(false);
            collect(|| KafkaMark::MovedCopyUnreadable.hit()).1
        });

        assert_eq!(inner, Marks::from(["MovedCopyUnreadable"]));
        assert_eq!(outer, Marks::from(["BatchLargerThanBuffer"]));
    }
}
