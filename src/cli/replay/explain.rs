//! Tells why a record was lost, duplicated, reordered or wrongly read.

use anyhow::Context as _;
use faultline_experiment::{Budget, Original, Resources, has_damage, investigate};
use faultline_explain::{Explanation, Wanted, first_of_each};
use faultline_report::{
    Answer, Experiment, JudgedRun, Remedy, all_clear, answer, is_harmless, run_name, stories,
    write_answer, write_tried,
};
use faultline_scenario::Shipped;
use indexmap::IndexMap;
use serde::Serialize;

use super::{Repeated, ReplayArgs};
use crate::stdout_look;

#[derive(Serialize)]
pub struct Explained {
    file: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    set: Vec<String>,
    variant: IndexMap<String, String>,
    seed: u64,
    digest: String,
    /// It is left out if one record or transaction was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<Answer>,
    explanations: Vec<Explanation>,
    /// The number of explanations that `--all` would add.
    left_out: usize,
    experiments: Vec<Experiment>,
    remedies: Vec<Remedy>,
    #[serde(skip)]
    report: JudgedRun,
}

/// Explains one run. The inner error says that it lacks the wanted record or transaction.
pub fn explain(
    Repeated { saved, scenario, variant, outcome, workers }: Repeated<'_>,
    wanted: &Wanted,
    has_experiments: bool,
    shipped: Shipped,
) -> anyhow::Result<anyhow::Result<Explained>> {
    let is_general = is_general(wanted);
    let cases = if is_general { &Wanted::All } else { wanted };
    let told = faultline_explain::explain(&scenario.variants[variant], &outcome, cases);
    let mut explanations = match told {
        Ok(explanations) => explanations,
        Err(unknown) => return Ok(Err(anyhow::Error::from(unknown).context(saved.name()))),
    };

    let judge = if is_general { JudgedRun::of } else { JudgedRun::figures };
    let mut report = judge(scenario, variant, &outcome);
    report.overrides.clone_from(&saved.set);
    if is_general {
        report.add_stories_of_figures(&mut explanations);
    }

    let mut original = None;
    if is_general && has_experiments && report.applications.is_empty() && has_damage(&report) {
        original = Some(Original::of(scenario, variant, &outcome));
    }
    drop(outcome);

    if original.is_some() {
        let text = saved.text(shipped)?;
        let resources = Resources { budget: Budget::REPLAY, workers, original };
        investigate(scenario, variant, &text, &mut report, resources);
    }

    let all = explanations.len();
    if *wanted == Wanted::First {
        explanations.retain(|story| report.concerns_clients(story));
        explanations = first_of_each(explanations);
    }
    for story in &mut explanations {
        report.revise(story);
    }

    let answer = if is_general { Some(answer(&report, stdout_look().language)) } else { None };
    Ok(Ok(Explained {
        file: saved.file.clone(),
        set: saved.set.clone(),
        variant: saved.variant.clone(),
        seed: saved.seed,
        digest: report.recording.digest.clone(),
        answer,
        left_out: all - explanations.len(),
        explanations,
        experiments: report.experiments.clone(),
        remedies: report.remedies.clone(),
        report,
    }))
}

/// Whether the question is about the whole run, and not about one record or transaction.
pub(crate) fn is_general(wanted: &Wanted) -> bool {
    matches!(wanted, Wanted::First | Wanted::All)
}

pub fn wanted(args: &ReplayArgs) -> anyhow::Result<Wanted> {
    if let Some(transaction) = &args.transaction {
        // A transactional id may itself contain an @.
        let with_epoch =
            transaction.rsplit_once('@').and_then(|(id, epoch)| Some((id, epoch.parse().ok()?)));
        return Ok(match with_epoch {
            Some((id, epoch)) => Wanted::Transaction { id: id.to_owned(), epoch: Some(epoch) },
            None => Wanted::Transaction { id: transaction.clone(), epoch: None },
        });
    }

    let Some(record) = &args.record else {
        return Ok(if args.all { Wanted::All } else { Wanted::First });
    };
    let parsed = record.rsplit_once('@').and_then(|(partition, offset)| {
        let offset: i64 = offset.parse().ok().filter(|offset| *offset >= 0)?;
        Some(Wanted::Record { partition: partition.to_owned(), offset })
    });
    parsed.with_context(|| {
        format!("--record {record}: a record is named by partition and offset, as in orders-0@512")
    })
}

/// Each run ends with an empty line.
pub fn human(explained: &[&Explained], has_one_scenario: bool) -> String {
    let look = stdout_look();
    let mut text = String::new();
    for run in explained {
        let mut heading =
            format!("{}, digest {}", run_name(&run.report.label, run.seed), run.digest);
        if !has_one_scenario {
            heading = format!("{}, {heading}", run.report.scenario);
        }

        faultline_report::write_applications(&mut text, &run.report, None, look);
        if run.explanations.is_empty() {
            if run.report.applications.is_empty() || is_harmless(&run.report) {
                text += &format!("── {heading} ──\n\n{}\n\n", all_clear(&run.report));
            }
            continue;
        }
        text += &format!("── {heading} ──\n\n");
        if run.answer.is_some() {
            write_answer(&mut text, std::slice::from_ref(&run.report), look);
        }
        text += &stories(&run.explanations, look);
        if run.left_out > 0 {
            text +=
                &format!("\nThis run has other cases too: --all explains {} more.\n", run.left_out);
        }
        text.push('\n');
        write_tried(&mut text, &run.report, look);
        text.truncate(text.trim_end().len());
        text += "\n\n";
    }
    text
}
