//! Expectations and tables look figures up by name. This checks that they get the same numbers that
//! the other checks have compared with the events.

use faultline_judge::Failure;
use faultline_verdict::{Figure, JudgedRun, View};

use super::differs;

/// Returns the first figure that differs from its count.
pub fn check(run: &JudgedRun) -> Option<Failure> {
    use Figure::*;
    let counts = run.figures.counts;
    let groups = run.figures.group_counts;
    let programs = &run.applications;
    let readings = &run.figures.consumers.partitions;
    let unprocessed: u64 = readings.iter().map(|reading| reading.unprocessed).sum();

    let on_source = [
        (Lost, counts.lost),
        (UnreadableRecords, counts.unreadable),
        (Deleted, counts.deleted),
        (Failed, counts.failed + counts.unconfirmed),
        (Aborted, counts.aborted),
        (
            Processed,
            groups.processed + programs.iter().map(|program| program.processed).sum::<u64>(),
        ),
        (
            Reprocessed,
            groups.reprocessed + programs.iter().map(|program| program.reprocessed).sum::<u64>(),
        ),
        (Skipped, groups.skipped + programs.iter().map(|program| program.skipped).sum::<u64>()),
        (
            Unprocessed,
            unprocessed + programs.iter().map(|program| program.unprocessed).sum::<u64>(),
        ),
        (DeadLettered, groups.dead_lettered),
        (Lag, readings.iter().map(|reading| reading.lag).max().unwrap_or(0)),
        (WriteOutage, run.figures.pauses.sum_ms),
    ];
    for (figure, count) in on_source {
        let failure = differs(figure.name(), run.figures.shown_in(View::SOURCE, figure), count);
        if failure.is_some() {
            return failure;
        }
    }

    let target = run.figures.failover.as_ref()?;
    let missing = if target.written > 0 { Some(target.missing) } else { None };
    let on_target = [
        (Lost, missing),
        (MirrorMissing, missing),
        (Duplicated, Some(target.held_again)),
        (Failed, target.unconfirmed),
        (Skipped, target.skipped),
        (Reprocessed, target.reprocessed),
        (Unprocessed, target.unprocessed),
        (MirrorDuplicated, Some(target.duplicated)),
        (MirrorAborted, Some(target.aborted)),
        (MirrorExtra, target.extra),
        (Rto, target.rto_ms),
    ];
    on_target.into_iter().find_map(|(figure, count)| {
        differs(figure.name(), run.figures.get_in(View::TARGET, figure), count)
    })
}
