//! At the end of a run, the runner checks the CRC of every batch on every disk.

use crate::rules::prelude::*;

pub const RULE: Definition = Definition::new(
    "corrupt-copy",
    "recovery cuts off what a power loss has torn, and followers check the CRC of what they copy, so a sound disk \
     holds no corrupt batch",
)
.allowed_by(allowance);

/// A bad disk excuses the batch, unless a recovery has read it since the disk last changed anything.
fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::CorruptCopy { broker, offset } = *case.breach else { return None };
    let (state, id) = (case.state, case.subject.partition()?);
    let recovered = state.existing(&id).and_then(|partition| partition.replica(broker)?.recovered);
    let checked_at = recovered.filter(|(_, from)| *from <= offset).map(|(event, _)| event);
    let rot = |files| {
        let search = state.precedent(Subject::Files(broker, files), &[Cause::UntrustedDisk]);
        search.find_by(|rot| checked_at < Some(rot.began.event))
    };
    state
        .precedent(Subject::Disk(broker), &[Cause::UntrustedDisk])
        .find()
        .or_else(|| rot(Some(id)).or_else(|| rot(None)))
}
