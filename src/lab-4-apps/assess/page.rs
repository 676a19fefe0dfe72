//! The picture, the page and the JUnit report of an assessment.

use faultline_report::chart::{Level, Matrix, Picture};
use faultline_report::page::{self, Origin};
use minijinja::value::Serde;
use minijinja::{Value, context};
use quick_junit::{NonSuccessKind, Report, SerializeError, TestCase, TestCaseStatus, TestSuite};

use super::text::{NORMAL, View};
use super::{Assessment, Class, Verdict};

/// The most classes in the picture.
const ROWS_MAX: usize = 16;

impl Assessment {
    /// Draws the verdict of each class in each kind of incident.
    pub fn picture(&self) -> Picture {
        self.picture_titled(&self.sentence)
    }

    fn picture_titled(&self, title: &str) -> Picture {
        let kinds = self.kinds();
        let level = |verdict: Verdict| ([Level::Good, Level::Warning, Level::Bad][verdict as usize], Vec::new());
        let row = |class: &Class| {
            let settings = class.settings.replace("min.insync.replicas=", "min ISR ");
            ([class.label(), settings], kinds.iter().map(|kind| class.verdicts.get(kind).copied().map(level)).collect())
        };
        let left_out = self
            .classes
            .len()
            .checked_sub(ROWS_MAX + 1)
            .map(|more| format!(" The {} safest classes are left out.", more + 1));
        Matrix {
            title: title.to_owned(),
            subtitle: format!("Simulated: {}{}", self.understood().lines[0], left_out.unwrap_or_default()),
            columns: kinds.iter().map(|kind| kind.heading().to_owned()).collect(),
            rows: self.classes.iter().take(ROWS_MAX).map(row).collect(),
            levels: [
                ("safe", "at most a failover"),
                ("stops", "writes wait until the incident ends"),
                ("loses", "acknowledged records are gone"),
            ],
        }
        .draw()
    }

    /// Renders the page.
    ///
    /// # Errors
    /// Only if the built-in template is broken.
    pub fn page(&self, view: &View, origin: &Origin) -> Result<String, minijinja::Error> {
        let mut sections = self.sections(&View { is_verbose: true, ..view.clone() });
        let others = sections.split_off(self.classes.len());
        let fix = |class: &Class| match &class.fix {
            Some(fix) => fix.changes.join(", "),
            None => if class.is_safe() { "No change needed" } else { "No fix is known" }.to_owned(),
        };
        let least = |class: &Class| {
            [(class.stops().next(), Verdict::Stops), (class.lost_ms.keys().next().copied(), Verdict::Loses)]
                .map(|(kind, harm)| kind.map_or("no incident did".to_owned(), |kind| class.clause(kind, harm, self)))
        };
        let rows = self.classes.iter().zip(sections).map(|(class, section)| (section, least(class), fix(class)));
        let values = context! {
            sentence => &self.sentence,
            normal => NORMAL,
            is_safe => self.is_safe() && self.zone_doubt().is_none(),
            picture => self.picture_titled("The topics in each incident").html(),
            rows => Value::from(Serde(Vec::from_iter(rows))),
            sections => Value::from(Serde(Vec::from_iter([self.understood()].into_iter().chain(others)))),
        };
        page::render(include_str!("assess.html"), origin, values)
    }

    /// A test case for each rule of the policy. Without a policy, each topic is one, and must survive every single
    /// failure.
    ///
    /// # Errors
    /// Only if the XML cannot be written.
    pub fn junit(&self) -> Result<String, SerializeError> {
        let case = |name: &str, problems: Vec<String>| {
            let mut status = TestCaseStatus::success();
            if let Some(first) = problems.first() {
                status = TestCaseStatus::non_success(NonSuccessKind::Failure);
                status.set_message(first.as_str()).set_description(problems.join("\n"));
            }
            TestCase::new(name, status)
        };
        let mut suite = TestSuite::new("assess");
        for check in &self.policy {
            let mut case = case(&check.rule, check.broken_by.clone());
            case.system_out = (!check.limits.is_empty()).then(|| check.limits.join(" ").into());
            suite.add_test_case(case);
        }
        if let Some(doubt) = self.zone_doubt().filter(|_| self.policy.is_empty()) {
            let mut status = TestCaseStatus::skipped();
            status.set_message(doubt);
            suite.add_test_case(TestCase::new("the loss of a zone", status));
        }
        for topic in self.topics.iter().chain(&self.internal_topics).filter(|_| self.policy.is_empty()) {
            let single =
                self.incidents.iter().filter(|it| it.kind.is_single() && topic.incidents[&it.name] != Verdict::Safe);
            suite.add_test_case(case(
                &topic.name,
                single.map(|it| format!("{} in {}", topic.incidents[&it.name].name(), it.name)).collect(),
            ));
        }
        let mut report = Report::new("faultline");
        report.add_test_suite(suite);
        report.to_string()
    }
}
