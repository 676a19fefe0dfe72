//! Homework in the playground: the task, a menu for each choice, and the mark. `js/homework.js`
//! draws them.
//!
//! The teacher's file travels beside the answer, in the page and in its links. So no edit can
//! change the task, and the page marks an answer as `faultline mark` does.

use faultline_run_report::Text;
use faultline_run_report::player::{Texts, texts_of};
use serde::{Deserialize, Serialize};

use super::{PlayRequest, respond};
use crate::homework::{Homework, Mark, Offer, Part};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MarkRequest {
    /// The teacher's file.
    homework: String,
    /// The answer.
    text: String,
}

#[derive(Serialize)]
struct MarkResponse {
    mark: Mark,
    /// The reason of the mark, by language.
    reasons: Option<Texts>,
    /// It is `None` if the teacher's file is no homework.
    sheet: Option<Sheet>,
}

/// A task, and an answer to it.
#[derive(Serialize)]
pub(super) struct Sheet {
    /// The teacher's file.
    homework: String,
    task: Texts,
    seeds: u64,
    /// The name of each choice, and its values.
    menus: Vec<(String, Vec<Offer>)>,
    /// With these, the page makes a choice without waiting for a response.
    answer: Vec<Part>,
}

impl Sheet {
    /// Returns `None` unless `file` is homework.
    pub(super) fn of(file: &str, answer: &str) -> Option<Sheet> {
        Some(Sheet::new(&Homework::parse("", file).ok()??, file, answer))
    }

    fn new(homework: &Homework, file: &str, answer: &str) -> Sheet {
        let menus = homework.choices.iter().map(|choice| (choice.name.clone(), choice.offers()));
        Sheet {
            homework: file.to_owned(),
            task: homework.task.clone(),
            seeds: homework.seeds,
            menus: menus.collect(),
            answer: homework.parts(answer),
        }
    }
}

/// Responds to the page, which asks either for a run or for a mark.
///
/// # Errors
/// If the request is neither.
pub fn respond_in_json(name: &str, file: &str, request: &[u8]) -> serde_json::Result<String> {
    match serde_json::from_slice::<MarkRequest>(request) {
        Ok(request) => serde_json::to_string(&mark(&request)),
        Err(_) => serde_json::to_string(&respond(
            name,
            file,
            &serde_json::from_slice::<PlayRequest>(request)?,
        )),
    }
}

fn mark(MarkRequest { homework: file, text }: &MarkRequest) -> MarkResponse {
    let (mark, sheet) = match Homework::parse("", file) {
        Ok(Some(homework)) => (homework.mark(text), Some(Sheet::new(&homework, file, text))),
        Ok(None) | Err(_) => (Mark::rejected(Text::plain("mark-no-task")), None),
    };
    MarkResponse { reasons: mark.reason.as_ref().map(texts_of), mark, sheet }
}
