//! The second opinion on the causes that events name.

use faultline_trace::{Because, MemberEvent, TraceEvent, TraceKind, is_controller};

use super::Run;

/// The line of the first event in the saved trace whose cause is missing or impossible.
pub fn first_wrong(run: &Run<'_>) -> Option<usize> {
    (0..run.trace.len()).find(|at| !is_possible(run, *at)).map(|at| at + 1)
}

fn is_possible(run: &Run<'_>, at: usize) -> bool {
    let TraceEvent { machine, ref what, because, .. } = run.trace[at];
    match (what, because) {
        (
            TraceKind::Stopped { .. } | TraceKind::Started | TraceKind::OffsetReset { .. },
            Some(Because::Fault(fault)),
        ) => {
            // A fault of a combined node may name only its broker, and a reset names no machine.
            let is_unnamed = matches!(what, TraceKind::OffsetReset { .. })
                || (run.variant.cluster.is_combined && is_controller(&machine));
            let is_hit = |target: &String| target.split(':').next() == Some(&machine);
            run.trace.iter().any(|start| match &start.what {
                TraceKind::FaultStarted { index, targets } if *index == fault as usize => {
                    start.at <= run.trace[at].at && (is_unnamed || targets.iter().any(is_hit))
                }
                _ => false,
            })
        }
        (TraceKind::Processed { partition, offset, .. }, Some(Because::Event(placed))) => {
            let placed = run.trace[..at].get(placed as usize).map(|event| &event.what);
            let Some(
                TraceKind::Member(MemberEvent::Placed { partition: of, offset: position, .. })
                | TraceKind::PositionReset { partition: of, to: position, .. },
            ) = placed
            else {
                return false;
            };
            // A position outlives a topic that is deleted and created again.
            let plain = |name: &str| faultline_protocol::TopicPartition::parse(name).map(|partition| partition.plain());
            position <= offset && (of == partition || plain(of) == plain(partition))
        }
        (TraceKind::Stopped { .. }, None) => at > run.healed,
        (TraceKind::Processed { .. } | TraceKind::OffsetReset { .. }, None) | (_, Some(_)) => false,
        (_, None) => true,
    }
}
