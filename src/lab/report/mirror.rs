//! The answer and the table of a run with two clusters.

use faultline_explain::Explanation;
use faultline_timeline::Figure::{Rpo, Rto};
use faultline_timeline::seconds;
use itertools::Itertools as _;
use serde_json::json;

use crate::columns::{LEGEND, NOT_MEASURED};
use crate::table::{EXPECT, Line};
use crate::{Harm, Harmed, Language, RunReport};

const MIRROR_LEGEND: &str = "lost, missing = written, and not on the target; skipped, reprocessed \
    = by a group that failed over; RPO = age of the oldest such record; RTO = from the source's \
    end of service until groups could read. All other figures, the charts and the player show only \
    the source.";

impl RunReport {
    pub(crate) fn has_failed_over(&self) -> bool {
        self.failover.as_ref().is_some_and(|it| it.at_ms.is_some())
    }

    /// After a failover, a story of the source alone matters only if it shows a defect, or harm
    /// that the clients had there.
    pub fn concerns_clients(&self, story: &Explanation) -> bool {
        !self.has_failed_over()
            || story.severity().is_some()
            || story.is_across
            || (story.is(Harm::Reprocessed) && !self.is_across(Harm::Reprocessed))
    }

    pub(crate) fn legend(&self) -> &'static str {
        if self.has_mirror { MIRROR_LEGEND } else { LEGEND }
    }

    pub(crate) fn amounts_across(&self) -> Vec<u64> {
        let across = self.counted_harms().into_iter();
        let across = across.filter(|harm| self.has_failed_over() || self.is_across(*harm));
        across.map(|harm| self.amount(harm)).collect()
    }

    /// After a failover this is all harm to the clients, and otherwise what the target lacks.
    pub(crate) fn harm_across(&self) -> Option<String> {
        let is_meant = |it: &&Harmed| match it.kind {
            Harm::Rule(..) => false,
            kind => self.has_failed_over() || self.is_across(kind),
        };
        let mut all = self.harms.iter().filter(is_meant).map(|it| it.kind.text(it.amount));
        Some(all.join(", ")).filter(|text| !text.is_empty())
    }

    pub(crate) fn mirror_header(&self) -> Line {
        let absent = if self.has_failed_over() { "lost" } else { "missing" };
        Line::new("variant", ["written", absent, "skipped", "reprocessed", "RPO", "RTO", EXPECT])
    }

    pub(crate) fn mirror_line(&self) -> Line {
        let absent = if self.has_failed_over() { Harm::Lost } else { Harm::MirrorMissing };
        let (target, columns) =
            (self.failover.as_ref(), [absent, Harm::Skipped, Harm::Reprocessed]);
        let counts = [target.map(|it| it.written)]
            .into_iter()
            .chain(columns.map(|harm| target?.figure(harm.figure()?)));
        let cells = counts
            .map(|it| it.map(|it| it.to_string()))
            .chain([Rpo, Rto].map(|it| self.figure(it).map(seconds)));
        let cells = cells.map(|cell| cell.unwrap_or_else(|| NOT_MEASURED.to_owned()));
        let beside = |&Harmed { kind, amount }| match kind {
            Harm::Rule(..) => Some(kind.text(amount)),
            _ if !self.has_failed_over() && !self.is_across(kind) => {
                Some(format!("on the source: {}", kind.text(amount)))
            }
            _ => (!columns.contains(&kind) && !kind.is_time()).then(|| kind.text(amount)),
        };
        let name = if self.label == "-" { "this run" } else { &self.label };
        let note = self.harms.iter().filter_map(beside).join("; ");
        let result = self.result_of_expectations().text().to_owned();
        Line { note, ..Line::new(name, cells.chain([result])) }
    }

    /// Words some amount of a harm between the clusters.
    pub(crate) fn mirror_sentence(
        &self,
        Harmed { kind, amount }: Harmed,
        variant: Option<String>,
        language: Language,
    ) -> Option<String> {
        let it = self.failover.as_ref()?;
        let fields = json!({
            "variant": variant,
            "target": it.target,
            "harm": kind,
            "amount": amount,
            "written": it.written,
            "source": it.source,
            "of_source": it.written_to_source,
        });
        Some(language.say("mirror-harm", fields))
    }
}
