//! The report as Markdown, for a pull request or a wiki.

use std::fmt::Write;

use faultline_scenario::escape;

use crate::{Answer, CheckedRun, Language, Look};

/// GitHub shows a block of this width without scrolling.
const WIDTH: usize = 100;

/// A heading and the answer for each scenario. The answer is a block of text, which keeps its
/// columns wherever it is pasted.
pub fn markdown(runs: &[CheckedRun]) -> String {
    let mut text = String::new();
    for scenario in runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)) {
        let CheckedRun { scenario: name, title, .. } = &scenario[0];
        let answer = Answer::of(scenario, Language::English).text(Look::plain(WIDTH));

        let gap = if text.is_empty() { "" } else { "\n" };
        let [name, title] = [name, title].map(|words| escape::markdown(words));
        let _ = writeln!(text, "{gap}### {name}\n\n{title}\n\n{}", escape::markdown_block(&answer));
    }
    text
}
