//! `[[fault]]`.

use super::{line, pair, quoted, times};
use crate::disk::Aim;
use crate::{Action, Fault, When};

pub(super) fn fault(out: &mut String, fault: &Fault) {
    let Fault { when, after, action, target, duration, leeway, text: _, line: _ } = fault;
    line(out, format_args!("\n[[fault]]"));
    match when {
        When::At(at) => times(out, "at", *at, leeway.start),
        When::Condition(condition) => {
            pair(out, "when", &quoted(&condition.to_string()));
            if !after.is_zero() || !leeway.start.is_zero() {
                times(out, "after", *after, leeway.start);
            }
        }
    }
    pair(out, "do", &quoted(action.name()));
    match (action, target) {
        (Action::Disk { on: scope, .. }, Some(machines)) => {
            pair(out, "target", &quoted(&Aim { machines, scope }.to_string()));
        }
        (_, Some(target)) => pair(out, "target", &quoted(&target.to_string())),
        (_, None) => {}
    }
    action.write(out);
    if let Some(duration) = duration {
        times(out, "for", *duration, leeway.duration);
    }
}
