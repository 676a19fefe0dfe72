//! The picture, the page and the JUnit report of an assessment.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use faultline_run_report::Language;
use faultline_run_report::chart::{Level, Matrix, Picture};
use faultline_run_report::page::{self, Origin};
use minijinja::value::Serde;
use minijinja::{Value, context};
use quick_junit::{NonSuccessKind, Report, SerializeError, TestCase, TestCaseStatus, TestSuite};

use super::sections::{FIRST_ACTIONS, Section, View};
use super::words::{Text, say, short_list};
use super::{Assessment, Class, Kind, Verdict, doubts, is_avoidable};

/// The most classes in the picture.
const ROWS_MAX: usize = 16;

/// A part of the page that folds away. Only one that needs work has chips.
#[derive(serde::Serialize)]
struct Fold {
    name: String,
    detail: String,
    chips: Vec<(Verdict, String)>,
    lines: Vec<String>,
}

impl Fold {
    fn new(
        Section { heading, lines }: Section,
        detail: &Text,
        classes: &[&Class],
        language: Language,
    ) -> Fold {
        let words = |text: &Text| text.get(language).to_owned();
        let chip = |kind: Kind| {
            let worst = classes
                .iter()
                .filter(|class| class.needs_work())
                .filter_map(|class| class.verdicts.get(&kind))
                .max()?;
            if !is_avoidable((&kind, worst)) {
                return None;
            }
            Some((*worst, words(&say!("pair", one = kind.heading(), other = worst.text()))))
        };
        let chips = Kind::ALL.into_iter().filter_map(chip).collect();

        Fold {
            name: words(&heading),
            detail: words(detail),
            chips,
            lines: lines.iter().map(words).collect(),
        }
    }
}

/// The part of a topic's name that usually stands for its team, such as `payments` in
/// `payments.refunds`.
fn prefix(topic: &str) -> &str {
    let separators: &[char] = if topic.contains('.') { &['.'] } else { &['-', '_'] };
    topic.split(separators).next().filter(|prefix| !prefix.is_empty()).unwrap_or(topic)
}

impl Assessment {
    /// Draws the verdict of each class in each kind of incident.
    pub fn picture(&self) -> Picture {
        self.picture_titled(&self.verdict(), Language::English)
    }

    fn picture_titled(&self, title: &Text, language: Language) -> Picture {
        let kinds = self.kinds();
        let level = |verdict: Verdict| {
            ([Level::Good, Level::Warning, Level::Bad][verdict as usize], Vec::new())
        };
        let row = |class: &Class| {
            let settings = class
                .settings
                .get(language)
                .replace("min.insync.replicas=", &language.plain("assess-grid-min-isr"));
            (
                [class.label().get(language).to_owned(), settings],
                kinds.iter().map(|kind| class.verdicts.get(kind).copied().map(level)).collect(),
            )
        };

        let left_out = self.classes.len().saturating_sub(ROWS_MAX);
        let understood = self.understood();
        let subtitle = say!("grid-subtitle", cluster = understood.lines[0], left_out);

        Matrix {
            title: title.get(language).to_owned(),
            subtitle: subtitle.get(language).to_owned(),
            columns: kinds.iter().map(|kind| kind.heading().get(language).to_owned()).collect(),
            rows: self.classes.iter().take(ROWS_MAX).map(row).collect(),
            levels: ["safe", "stops", "loses"].map(|name| {
                (
                    language.label("assess-grid-word", name),
                    language.label("assess-grid-meaning", name),
                )
            }),
        }
        .draw()
    }

    /// The topics by their prefixes, those with the most work first.
    fn prefixes(&self, language: Language) -> Vec<Fold> {
        let mut all = BTreeMap::<&str, BTreeMap<usize, Vec<&String>>>::new();
        for (nth, class) in self.classes.iter().enumerate() {
            if self.inventory.topics[class.nth].is_assumed() {
                continue;
            }
            for topic in &class.topics {
                all.entry(prefix(topic)).or_default().entry(nth).or_default().push(topic);
            }
        }

        let mut folds = Vec::new();
        for (prefix, by_class) in all {
            let (classes, names): (Vec<_>, Vec<_>) =
                by_class.iter().map(|(nth, names)| (&self.classes[*nth], names)).unzip();
            let lines = classes.iter().zip(&names).map(|(class, names)| {
                let topics = say!(
                    "sentence",
                    words =
                        say!("pair", one = short_list(*names, usize::MAX), other = class.settings)
                );
                Text::paragraph(
                    [topics]
                        .into_iter()
                        .chain(class.fix.iter().flat_map(|fix| fix.changes.clone())),
                )
            });

            let number: usize = classes
                .iter()
                .zip(&names)
                .filter(|(class, _)| class.needs_work())
                .map(|(_, names)| names.len())
                .sum();
            let detail = say!(
                "need-work",
                number,
                all = names.iter().map(|names| names.len()).sum::<usize>()
            );
            let section = Section { heading: Text::verbatim(prefix), lines: lines.collect() };
            folds.push((Reverse(number), Fold::new(section, &detail, &classes, language)));
        }

        folds.sort_by_key(|(number, _)| *number);
        folds.into_iter().map(|(_, fold)| fold).collect()
    }

    /// Renders the page.
    ///
    /// # Errors
    /// Only if the built-in template is broken.
    pub fn page(&self, view: &View, origin: &Origin) -> Result<String, minijinja::Error> {
        let language = view.language;
        let view = &View { is_verbose: true, ..view.clone() };
        let words = |text: Text| text.get(language).to_owned();
        let plain = |section: Section| Fold::new(section, &Text::default(), &[], language);
        let class = |class: &Class| {
            Fold::new(
                Section { heading: class.label(), ..class.section(self, view) },
                &class.settings,
                &[class],
                language,
            )
        };

        let date = self
            .inventory
            .dated
            .and_then(|seconds| jiff::Timestamp::from_second(seconds as i64).ok());
        let actions = self
            .actions
            .iter()
            .take(FIRST_ACTIONS)
            .map(|action| [action.change.clone(), action.detail()].map(words));
        let restarts = self.restart_rows().into_iter().map(|(safe, row)| (safe, row.map(words)));
        let details = [self.understood()].into_iter().chain(self.details(view)).map(plain);

        let labels = context! {
            title => words(say!("h-title")),
            first => words(say!("h-first")),
            topics => words(say!("h-topics")),
            by_settings => words(say!("by-settings")),
            by_prefix => words(say!("by-prefix")),
            rest => words(say!("h-rest")),
            restart => words(say!("h-restart")),
            details => words(say!("h-details")),
            grid => words(say!("h-grid")),
            legend => words(say!("legend")),
        };

        let values = context! {
            labels,
            page_language => language.code(),
            standing => Value::from(Serde(self.standing)),
            verdict => words(self.verdict()),
            date => words(say!("dated", date =
                date.map(|date| date.strftime("%F %R UTC").to_string()))),
            findings => words(Text::paragraph(self.findings())),
            reservations => words(Text::paragraph(self.reservations())),
            not_looked_at => self.restarts.not_looked_at.get(language),
            actions => Value::from(Serde(Vec::from_iter(actions))),
            classes => Value::from(Serde(Vec::from_iter(self.classes.iter().map(class)))),
            prefixes => Value::from(Serde(self.prefixes(language))),
            restarts => Value::from(Serde(Vec::from_iter(restarts))),
            restart_advice => Value::from_iter(self.restarts.advice().into_iter().map(words)),
            sections => Value::from(
                Serde([self.policy_section(), self.group_section(view)].map(plain))),
            picture => self.picture_titled(&say!("h-grid"), language).html(language),
            details => Value::from(Serde(Vec::from_iter(details))),
        };
        page::render(include_str!("assess.html"), origin, values)
    }

    /// A test case for each rule of the policy. Without a policy, each topic is one, and must
    /// survive every single failure.
    ///
    /// # Errors
    /// Only if the XML cannot be written.
    pub fn junit(&self) -> Result<String, SerializeError> {
        let mut suite = TestSuite::new("assess");
        suite.set_system_out(&*self.restarts.not_looked_at);

        for check in &self.policy {
            let mut case =
                test_case(&check.rule, check.broken_by.iter().map(Text::to_string).collect());
            if !check.missing.is_empty() {
                case.status = TestCaseStatus::non_success(NonSuccessKind::Error);
                case.status.set_message(&*Text::paragraph(check.missing.clone()));
            }
            if !check.limits.is_empty() {
                case.system_out = Some(Text::paragraph(check.limits.clone()).to_string().into());
            }
            suite.add_test_case(case);
        }
        if self.policy.is_empty() {
            self.add_topic_cases(&mut suite);
        }

        let mut report = Report::new("faultline");
        report.add_test_suite(suite);
        report.to_string()
    }

    fn add_topic_cases(&self, suite: &mut TestSuite) {
        if let Some(doubt) = doubts::zones(&self.inventory) {
            let mut status = TestCaseStatus::skipped();
            status.set_message(&*doubt);
            suite.add_test_case(TestCase::new("the loss of a zone", status));
        }

        for topic in self.topics.iter().chain(&self.internal_topics) {
            let mut problems = Vec::new();
            for incident in self.incidents.iter().filter(|incident| incident.kind.is_single()) {
                let verdict = topic.incidents[&incident.name];
                if verdict != Verdict::Safe {
                    problems.push(format!("{} in {}", verdict.name(), incident.name));
                }
            }
            suite.add_test_case(test_case(&topic.name, problems));
        }
    }
}

/// A test case that fails if there are problems.
fn test_case(name: &str, problems: Vec<String>) -> TestCase {
    let mut status = TestCaseStatus::success();
    if let Some(first) = problems.first() {
        status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_message(first.as_str()).set_description(problems.join("\n"));
    }
    TestCase::new(name, status)
}
