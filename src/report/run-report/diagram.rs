//! The sequence diagram of the witness that an answer explains.

use faultline_checker::RunOutcome;
use faultline_sequence::{Capture, MissingFrames, Needs, Screen, Sequence};
use faultline_statement::{Fact, Statement};
use serde_json::json;

use crate::clients::affiliation_text;
use crate::explanation::Worded;
use crate::harm_line::{first_line, harm_of_first_mode, harmed};
use crate::shown::Shown;
use crate::{Causes, CheckedRun, Factor, Language, Text};

/// The sequence diagram of the first failure mode of a run.
pub struct Diagram<'a> {
    pub sequence: Sequence,
    run: &'a CheckedRun,
    /// Its run is the small copy of the one that a report is about.
    is_of_copy: bool,
}

impl Diagram<'_> {
    /// The diagram as an SVG image, with the harm as its title. An image cannot adapt to its
    /// screen, so it has the layout for a phone.
    pub fn svg(&self, language: Language) -> String {
        self.sequence.svg(&self.title(language), language, Screen::Phone)
    }

    /// The diagram in both layouts, of which a page shows one.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn html(&self, language: Language) -> String {
        let wide = self.sequence.svg(&self.title(language), language, Screen::Wide);
        let phone = self.svg(language);
        let both = format!("<div class=\"wide\">{wide}</div><div class=\"phone\">{phone}</div>");

        // A page must contain no URL, and HTML knows the namespace of SVG without it.
        both.replace(" xmlns=\"http://www.w3.org/2000/svg\"", "")
    }

    /// The diagram as the source of a Mermaid `sequenceDiagram`.
    pub fn mermaid(&self, language: Language) -> String {
        self.sequence.mermaid(&self.title(language), language)
    }

    /// Labels it as the diagram of a small copy.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn of_copy(self) -> Self {
        Diagram { is_of_copy: true, ..self }
    }

    fn title(&self, language: Language) -> String {
        let harm = self.harm(language);
        if self.is_of_copy {
            language.say("diagram-of-copy", json!({ "title": harm }))
        } else {
            harm
        }
    }

    /// The harm without its mode, which the picture itself must show.
    fn harm(&self, language: Language) -> String {
        let run = self.run;
        let of_result = run.harm_to_result().map(|(harm, n)| harmed(run, harm, n, None, language));
        let worded = Worded::new(run.first_explanation().expect("the diagram has one"), language);
        let harm = of_result
            .or_else(|| harm_of_first_mode(run, language))
            .or_else(|| first_line(run, None, language));

        // An anomaly is worded in the operations of a history, which the picture does not show.
        let is_rule = |statement: &&Statement| {
            matches!(statement.fact, Fact::CheckFailed { demand: Some(_), .. })
        };
        let check = worded.explanation.statements.iter().find(is_rule);
        match (check, harm) {
            (Some(check), _) => language.fact(&check.fact),
            (None, Some(harm)) => language.paragraph([harm].into_iter().chain(worded.place())),
            (None, None) => worded.title(),
        }
    }
}

/// Keeps what [`diagram`] needs of the run's outcome, if the run has an explanation.
pub fn capture(run: &CheckedRun, outcome: &RunOutcome) -> Option<Capture> {
    Shown::of(run, outcome).capture()
}

/// Draws the explanation that the answer explains, if it is about harm.
///
/// # Errors
/// The run has not kept the messages of that explanation.
pub fn diagram<'a>(
    run: &'a CheckedRun,
    capture: &Capture,
) -> Result<Option<Diagram<'a>>, MissingFrames> {
    let Some(explanation) =
        run.first_explanation().filter(|explanation| explanation.harm.is_some())
    else {
        return Ok(None);
    };

    let Some(mut sequence) = Sequence::of(explanation, tested_needs(run).as_ref(), capture)? else {
        return Ok(None);
    };

    for lane in &mut sequence.lanes {
        if let Some(affiliation) = run.settings.affiliations.get(lane.machine.as_str()) {
            lane.describe(Text::new(|language| affiliation_text(affiliation, language)));
        }
    }
    Ok(Some(Diagram { sequence, run, is_of_copy: false }))
}

/// What the line "Needs" names, if experiments have found it.
fn tested_needs(run: &CheckedRun) -> Option<Needs> {
    let first = run.first_occurrence()?;
    let experiment = run.experiment_for(first)?;
    let Causes::Sets(sets) = &experiment.causes else { return None };

    let mut needs = Needs::default();
    for factor in sets.iter().flatten().chain(&experiment.worsened_by) {
        match *factor {
            Factor::Fault(number) => needs.faults.push(number),
            Factor::End(client) => needs.ends.push(client),
            // A diagram has no note for these.
            Factor::Defect(_) | Factor::Start(_) => {}
        }
    }
    Some(needs)
}
