//! Tells why a record was lost, duplicated, reordered or wrongly read.

use std::sync::Arc;

use anyhow::Context as _;
use faultline_experiment::{Budget, Original, Resources, has_harm, investigate};
use faultline_explanation::{Explanation, Wanted, first_of_each};
use faultline_run_report::{
    Answer, AnswerJson, CheckedRun, Experiment, Fix, all_clear, answer, explanations, is_harmless,
    run_name, write_tried,
};
use faultline_scenario::Scenario;
use faultline_trial::Workers;
use indexmap::IndexMap;
use serde::Serialize;

use super::saved::SavedRun;
use super::{Repeated, ReplayArgs};
use crate::{print, stdout_look};

#[derive(Serialize)]
pub struct Explained {
    file: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    set: Vec<String>,
    variant: IndexMap<String, String>,
    seed: u64,
    digest: String,
    /// What was ignored or assumed when the scenario's files were read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    /// It is left out if one record or transaction was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<AnswerJson>,
    explanations: Vec<Explanation>,
    /// The number of explanations that `--all` would add.
    left_out: usize,
    experiments: Vec<Experiment>,
    fixes: Vec<Fix>,
    #[serde(skip)]
    report: CheckedRun,
}

/// What the events of one run show, before its experiments.
pub struct Told<'a> {
    saved: &'a SavedRun,
    scenario: &'a Scenario,
    text: &'a str,
    variant: usize,
    workers: Arc<Workers>,
    report: CheckedRun,
    explanations: Vec<Explanation>,
    /// It is `None` if the run gets no experiments.
    original: Option<Original>,
}

impl<'a> Told<'a> {
    /// Fails if the run lacks the wanted record or transaction.
    pub fn of(
        run: Repeated<'a>,
        wanted: &Wanted,
        has_experiments: bool,
    ) -> anyhow::Result<Told<'a>> {
        let Repeated { saved, scenario, text, variant, outcome, workers } = run;
        let is_general = is_general(wanted);
        let cases = if is_general { &Wanted::All } else { wanted };
        let mut explanations =
            faultline_explanation::explain(&scenario.variants[variant], &outcome, cases)
                .with_context(|| saved.name())?;

        let check = if is_general { CheckedRun::of } else { CheckedRun::with_metrics };
        let mut report = check(scenario, variant, &outcome);
        report.overrides.clone_from(&saved.set);
        if is_general {
            report.add_explanations_of_metrics(&mut explanations);
        }

        let mut original = None;
        if is_general && has_experiments && report.applications.is_empty() && has_harm(&report) {
            original = Some(Original::of(scenario, variant, &outcome));
        }
        Ok(Told { saved, scenario, text, variant, workers, report, explanations, original })
    }

    /// Makes its experiments. After Ctrl-C, it has the results that those had until then.
    pub fn investigate(self, wanted: &Wanted) -> Explained {
        let Told {
            saved,
            scenario,
            text,
            variant,
            workers,
            mut report,
            mut explanations,
            original,
        } = self;
        if original.is_some() {
            let resources = Resources { budget: Budget::REPLAY, workers, original, sweep: None };
            investigate(scenario, variant, text, &mut report, resources);
        }

        let all = explanations.len();
        if *wanted == Wanted::First {
            explanations.retain(|explanation| report.concerns_clients(explanation));
            explanations = first_of_each(explanations);
        }
        for explanation in &mut explanations {
            report.revise(explanation);
        }

        let language = stdout_look().language;
        Explained {
            file: saved.file.clone(),
            set: saved.set.clone(),
            variant: saved.variant.clone(),
            seed: saved.seed,
            digest: report.recording.digest.clone(),
            notes: report.notes.clone(),
            answer: if is_general(wanted) { Some(answer(&report, language)) } else { None },
            left_out: all - explanations.len(),
            explanations,
            experiments: Vec::from_iter(report.experiment.clone()),
            fixes: Vec::from_iter(report.fix.clone()),
            report,
        }
    }

    /// Prints the first part of the answer at once, and the rest after the experiments.
    pub fn print(self, wanted: &Wanted, has_one_scenario: bool) -> anyhow::Result<Explained> {
        let look = stdout_look();
        let heading = heading(&self.report, has_one_scenario);

        let has_answer = is_general(wanted) && self.report.applications.is_empty();
        if has_answer {
            let answer = Answer::of(std::slice::from_ref(&self.report), look.language);
            print(&format!("{heading}{}", answer.first_part(look)))?;
        }

        let explained = self.investigate(wanted);
        print(&explained.human(&heading, has_answer))?;
        Ok(explained)
    }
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

fn heading(report: &CheckedRun, has_one_scenario: bool) -> String {
    let run =
        format!("{}, digest {}", run_name(&report.label, report.seed), report.recording.digest);
    if has_one_scenario {
        format!("── {run} ──\n\n")
    } else {
        format!("── {}, {run} ──\n\n", report.scenario)
    }
}

impl Explained {
    /// All that follows the first part of the answer, if that was printed. It ends with an empty
    /// line.
    fn human(&self, heading: &str, has_first_part: bool) -> String {
        let look = stdout_look();
        let answer = Answer::of(std::slice::from_ref(&self.report), look.language);

        let mut text = String::new();
        if has_first_part {
            text += &answer.second_part(look);
            text.push('\n');
            if self.explanations.is_empty() && !self.report.has_harm_in_question() {
                return format!("{text}{}\n\n", all_clear(&self.report));
            }
        } else {
            faultline_run_report::write_applications(&mut text, &self.report, None, look);
            if self.explanations.is_empty() {
                if self.report.applications.is_empty() || is_harmless(&self.report) {
                    text += &format!("{heading}{}\n\n", all_clear(&self.report));
                }
                return text;
            }

            text += heading;
            if self.answer.is_some() {
                text.extend([answer.first_part(look), answer.second_part(look), "\n".to_owned()]);
            }
        }

        text += &explanations(&self.explanations, look);
        if self.left_out > 0 {
            text += &format!(
                "\nThis run has other cases too: --all explains {} more.\n",
                self.left_out
            );
        }
        text.push('\n');
        write_tried(&mut text, &self.report, look);
        format!("{}\n\n", text.trim_end())
    }
}
