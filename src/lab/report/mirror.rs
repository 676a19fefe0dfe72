//! The answer and the table of a run with two clusters.

use faultline_explain::{Explanation, Kind};
use faultline_timeline::Figure::{Rpo, Rto};
use faultline_timeline::seconds;
use itertools::Itertools as _;
use serde_json::json;

use crate::columns::{LEGEND, NOT_MEASURED};
use crate::table::Line;
use crate::{Harm, Harmed, Language, MirrorHarm, RunReport};

const COLUMNS: [MirrorHarm; 3] = [MirrorHarm::Missing, MirrorHarm::Skipped, MirrorHarm::Repeated];

const MIRROR_LEGEND: &str = "missing = written, and not on the target; skipped, repeated = by a \
    group that failed over; RPO = age of the oldest missing record; RTO = time until groups \
    continued. All other figures, the charts and the player show only the source.";

pub(crate) fn header() -> Line {
    Line::new("variant", ["written", "missing", "skipped", "repeated", "RPO", "RTO", "claim"])
}

impl RunReport {
    pub(crate) fn has_failed_over(&self) -> bool {
        self.failover.as_ref().is_some_and(|it| it.at_ms.is_some())
    }

    /// Whether the answer is about both clusters, and not about a broken rule or harm on the source
    /// alone.
    pub(crate) fn is_about_mirror(&self) -> bool {
        self.failover.is_some()
            && self.harms.first().is_none_or(|first| matches!(first.kind, Harm::Across(_)))
    }

    /// After a failover, a story of the source alone matters only if it shows a defect.
    pub fn concerns_clients(&self, story: &Explanation) -> bool {
        !self.has_failed_over()
            || story.severity().is_some()
            || matches!(story.kind, Kind::Across(_))
    }

    /// Whether the claim limits `rto`, and a group never continued.
    pub(crate) fn misses_claimed_recovery(&self) -> bool {
        self.failover.as_ref().is_some_and(|it| !it.groups.is_empty())
            && self.expectations.iter().any(|it| it.metric == Rto.name() && !it.checked)
    }

    pub(crate) fn legend(&self) -> &'static str {
        if self.has_mirror { MIRROR_LEGEND } else { LEGEND }
    }

    pub(crate) fn amounts_across(&self) -> [u64; MirrorHarm::ALL.len()] {
        MirrorHarm::ALL.map(|harm| self.shown(harm.figure()))
    }

    fn harms_across(&self) -> impl Iterator<Item = MirrorHarm> {
        self.harms
            .iter()
            .filter_map(|it| if let Harm::Across(harm) = it.kind { Some(harm) } else { None })
    }

    pub(crate) fn harm_across(&self) -> Option<String> {
        let mut all =
            self.harms_across().map(|harm| Harm::Across(harm).text(self.shown(harm.figure())));
        Some(all.join(", ")).filter(|text| !text.is_empty())
    }

    pub(crate) fn mirror_line(&self) -> Line {
        let written = self.failover.as_ref().map(|it| it.written);
        let counts = [written].into_iter().chain(COLUMNS.map(|harm| self.figure(harm.figure())));
        let cells = counts
            .map(|it| it.map(|it| it.to_string()))
            .chain([Rpo, Rto].map(|it| self.figure(it).map(seconds)));
        let cells = cells.map(|cell| cell.unwrap_or_else(|| NOT_MEASURED.to_owned()));
        let beside = |&Harmed { kind, amount }| match kind {
            Harm::Across(harm) if COLUMNS.contains(&harm) || kind.is_time() => None,
            Harm::Across(_) | Harm::Rule(..) => Some(kind.text(amount)),
            _ => Some(format!("on the source: {}", kind.text(amount))),
        };
        let name = if self.label == "-" { "this run" } else { &self.label };
        let note = self.harms.iter().filter_map(beside).join("; ");
        Line { note, ..Line::new(name, cells.chain([self.claim().text().to_owned()])) }
    }

    /// The first harm, which the cause and the remedy explain. The table has the others.
    pub(crate) fn mirror_sentence(
        &self,
        variant: Option<String>,
        language: Language,
    ) -> Option<String> {
        let (it, harm) = (
            self.failover.as_ref()?,
            self.harms_across().next().unwrap_or(MirrorHarm::Missing).figure(),
        );
        let fields = json!({
            "variant": variant, "target": it.target, "harm": harm.name(),
                "amount": self.shown(harm),
            "written": it.written,
        });
        Some(language.say("mirror-harm", fields))
    }
}
