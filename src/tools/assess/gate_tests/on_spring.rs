//! Generates the configuration files of Spring Boot applications, and asks Spring itself what their
//! producers get. `cargo xtask test spring` installs it, and runs this test.

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use itertools::Itertools as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use tempfile::TempDir;

use super::signs::{is_evidence, read_project};
use super::*;

/// The profiles that the environment may activate.
const ENVIRONMENTS: [&str; 4] = ["", "prod", "eu", "prod,eu"];
const FOLDERS: &[&str] =
    &["", "config/", "config/eu/", "src/main/resources/", "src/main/resources/config/"];
const NAMES: &[&str] = &["application", "application-prod", "application-eu", "more", "more-eu"];

const ACKS: &[&str] = &[
    "spring.kafka.producer.acks",
    "spring.kafka.producer.ACKS",
    "spring.kafka.producer.properties.acks",
    "spring.kafka.producer.properties[acks]",
    "spring.kafka.properties.acks",
];
const VARIABLES: &[&str] =
    &["level", "app.ack-level", "app.ackLevel", "app.eu.level", "log.index.level"];
const PLACEHOLDERS: &[&str] = &[
    "${level}",
    "${level:all}",
    "${app.ack-level:all}",
    "${app.${region:eu}.level:all}",
    "${absent:${level:all}}",
    "${log.index.level:all}",
    "${sites[0].level:all}",
];
const OTHER_LINES: &[(&str, &str)] = &[
    ("spring.kafka.producer.retries", "1"),
    ("spring.kafka.properties.retries", "${tries:9}"),
    ("spring.profiles.active", "prod"),
    ("spring.profiles.active", "eu"),
    ("spring.profiles.active", ""),
    ("spring.profiles.active[0]", "prod"),
    ("spring.Profiles.active", "prod"),
    ("spring.profiles.active", "${region:prod}"),
    ("spring.profiles.include", "eu"),
    ("spring.profiles.group.prod", "eu"),
    ("spring.profiles.default", "eu"),
    ("spring.config.import", "optional:more.properties"),
    ("spring.config.import", "optional:classpath:more.yml"),
    ("spring.config.import", "optional:file:./${file:none}.properties"),
    ("spring.config.import", "optional:file:./config/*/more.properties"),
    ("sites[0].level", "all"),
    ("region", "eu"),
    ("tries", "1"),
    ("file", "more"),
];
const CONDITIONS: &[(&str, &str)] = &[
    ("spring.config.activate.on-profile", "prod"),
    ("spring.config.activate.on-profile", "eu"),
    ("spring.config.activate.onProfile", "prod"),
    ("spring.config.activate.on-profile", "!prod"),
    ("spring.config.activate.on-profile", "prod | eu"),
    ("spring.config.activate.on-profile", "default"),
    ("spring.config.activate.on-profile", "${region:prod}"),
    ("spring.config.activate.on-profile[0]", "eu"),
];

/// Spring takes some of these for comments in a properties file.
const SEPARATORS: &[&str] = &[
    "#---\n",
    "!---\n",
    "# Next.\n#---\n",
    "# Next.\n\n#---\n",
    "! Next.\n#---\n",
    "#---\n# Next.\n",
    "#---\n\n! Next.\n",
    " #---\n",
];

type Document = Vec<(&'static str, &'static str)>;

#[derive(Clone, Debug)]
struct File {
    path: String,
    documents: Vec<Document>,
    /// It stands between the documents of a properties file.
    separator: &'static str,
}

/// The first file is the one that the user gives.
#[derive(Clone, Debug)]
struct Project(Vec<File>);

fn file(names: &'static [&str]) -> impl Strategy<Value = File> {
    let value = || prop_oneof![3 => Just("all"), 1 => Just("1"), 2 => select(PLACEHOLDERS)];
    let line =
        prop_oneof![(select(ACKS), value()), (select(VARIABLES), value()), select(OTHER_LINES)];
    let document = (proptest::option::weighted(0.7, select(CONDITIONS)), vec(line, 1..3));
    let path = (select(FOLDERS), select(names), select(&["properties", "yml"][..]));
    (path, vec(document, 1..4), select(SEPARATORS)).prop_map(|(path, documents, separator)| {
        let documents = (0..).zip(documents).map(|(nth, (condition, lines))| {
            let lines = condition.filter(|_| nth > 0).into_iter().chain(lines);
            lines.sorted_by_key(|it| it.0).dedup_by(|a, b| a.0 == b.0).collect()
        });
        let path = format!("{}{}.{}", path.0, path.1, path.2);
        File { path, documents: documents.collect(), separator }
    })
}

fn project() -> impl Strategy<Value = Project> {
    (file(&NAMES[..2]), select(ACKS), vec(file(NAMES), 0..3)).prop_map(|(given, key, others)| {
        let mut files = vec![given];
        // Most real files have this line, and no gate passes without it.
        files[0].documents[0].retain(|it| !ACKS.contains(&it.0));
        files[0].documents[0].push((key, "all"));
        for file in others {
            if files.iter().all(|it| it.path != file.path) {
                files.push(file);
            }
        }
        Project(files)
    })
}

impl File {
    fn text(&self) -> String {
        let is_yaml = self.path.ends_with(".yml");
        let line = |(key, value): &(&str, &str)| match key.split_once("[0].") {
            _ if !is_yaml => format!("{key}={value}\n"),
            Some((list, key)) => format!("{list}:\n- {key}: '{value}'\n"),
            None => format!("{key}: '{value}'\n"),
        };
        let mut documents = self.documents.iter().map(|it| it.iter().map(line).join(""));
        documents.join(if is_yaml { "---\n" } else { self.separator })
    }
}

impl Project {
    fn files(&self) -> Vec<(String, String)> {
        self.0.iter().map(|file| (file.path.clone(), file.text())).collect()
    }

    /// Writes its files. The inventory is `None` if Faultline refuses them.
    fn read(&self) -> (TempDir, Option<Inventory>) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let cluster = read_project(directory.path(), &self.files());
        (directory, cluster)
    }

    /// The environments in which a rule has to hold. The others contradict the given file.
    fn environments(&self) -> &'static [&'static str] {
        let names_profiles =
            |it: &(&str, &str)| it.0.to_lowercase().starts_with("spring.profiles.active");
        if self.0[0].path.contains("application-prod") {
            &["prod"]
        } else if self.0[0].documents.iter().flatten().any(names_profiles) {
            &[""]
        } else {
            &ENVIRONMENTS
        }
    }

    /// Each project with one other value, key or order, or without one line or file.
    fn neighbours(&self) -> Vec<Project> {
        let mut all = Vec::new();
        for (nth, file) in self.0.iter().enumerate() {
            let mut add = |change: &dyn Fn(&mut Vec<Document>)| {
                all.push(self.clone());
                change(&mut all.last_mut().expect("it was added").0[nth].documents);
            };
            add(&|documents| documents.reverse());
            add(&|documents| *documents = vec![documents.concat()]);
            for (at, document) in file.documents.iter().enumerate() {
                for (line, (key, value)) in document.iter().enumerate() {
                    let other = if value.contains("prod") { "eu" } else { "1" };
                    add(&|documents| documents[at][line].1 = other);
                    add(&|documents| documents[at].retain(|it| it.0 != *key));
                    if ACKS.contains(key) && document.iter().all(|it| it.0 != ACKS[4]) {
                        add(&|documents| documents[at][line].0 = ACKS[4]);
                    }
                }
            }
            if nth > 0 {
                all.push(Project([&self.0[..nth], &self.0[nth + 1..]].concat()));
            }
        }
        all
    }
}

/// What Spring gives a producer.
struct Producer {
    waits_for_all: bool,
    retries: String,
}

struct Spring {
    process: Child,
    responses: Lines<BufReader<ChildStdout>>,
}

impl Spring {
    fn start() -> Spring {
        let mut process = Command::new("java")
            .args(["-XX:TieredStopAtLevel=1", "-cp", "target/spring/*"])
            .arg("tests/suites/spring/Producers.java")
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Java is installed");
        let responses = BufReader::new(process.stdout.take().expect("it is a pipe")).lines();
        Spring { process, responses }
    }

    /// Returns `None` if the application or its producer would not start.
    fn producer(&mut self, project: &TempDir, profiles: &str) -> Option<Producer> {
        let requests = self.process.stdin.as_mut().expect("it is a pipe");
        writeln!(requests, "{}\t{profiles}", project.path().display()).expect("Java runs");
        let response = self.responses.next().expect("Java runs").expect("it is text");
        let (acks, retries) = response.split_once(' ')?;
        let producer = Producer { waits_for_all: acks != "1", retries: retries.to_owned() };
        ["all", "-", "1"].contains(&acks).then_some(producer)
    }
}

/// Asks Spring about each pass of a gate.
struct Referee {
    spring: Spring,
    /// It has one assessment for each `acks`, because no other value here reaches a verdict.
    assessments: BTreeMap<&'static str, Assessment>,
    /// The passes that Spring has confirmed, once for each environment in which it starts.
    rules: u32,
    comparisons: u32,
}

impl Referee {
    fn check(&mut self, project: &Project) -> Result<(), TestCaseError> {
        let (directory, Some(cluster)) = project.read() else { return Ok(()) };
        let producers = ENVIRONMENTS.map(|profiles| self.spring.producer(&directory, profiles));
        let started = ENVIRONMENTS.iter().zip(&producers);
        let started = Vec::from_iter(started.filter_map(|(env, it)| Some((env, it.as_ref()?))));
        if acks(&cluster) == "all" && is_evidence(Some(cluster.clone())) {
            for (profiles, it) in started.iter().filter(|it| project.environments().contains(it.0))
            {
                prop_assert!(it.waits_for_all, "with `{profiles}`: {:#?}", project.files());
                self.rules += 1;
            }
        }
        let baseline = serde_json::json!(self.assessed(&cluster));
        let baseline: Baseline = serde_json::from_value(baseline).expect("it is a report");
        for changed in project.neighbours() {
            let (directory, Some(cluster)) = changed.read() else { continue };
            let Comparison { less_safe, missing, .. } = baseline.compare(self.assessed(&cluster));
            for (profiles, old) in started.iter().filter(|_| less_safe.len() + missing.len() == 0) {
                let Some(new) = self.spring.producer(&directory, profiles) else { continue };
                let is_as_safe =
                    new.waits_for_all >= old.waits_for_all && new.retries == old.retries;
                let [before, after] = [project, &changed].map(Project::files);
                prop_assert!(is_as_safe, "with `{profiles}`: {before:#?} became {after:#?}");
                self.comparisons += 1;
            }
        }
        Ok(())
    }

    fn assessed(&mut self, cluster: &Inventory) -> &Assessment {
        let known = self.assessments.entry(acks(cluster)).or_insert_with(|| assessed(cluster));
        known.cluster.unjudged = baseline::unjudged(cluster);
        known.gaps = doubts::gaps(cluster, &Question::whole(&[]));
        known
    }
}

#[test]
#[ignore = "needs Spring Boot, which `cargo xtask test spring` installs"]
fn no_gate_passes_unless_spring_agrees() {
    let (spring, assessments) = (Spring::start(), BTreeMap::new());
    let referee = RefCell::new(Referee { spring, assessments, rules: 0, comparisons: 0 });
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    let projects = config.cases;
    let result = TestRunner::new(config).run(&project(), |it| referee.borrow_mut().check(&it));
    let Referee { mut spring, rules, comparisons, .. } = referee.into_inner();
    spring.process.wait().expect("it ends with its input");
    if let Err(failure) = result {
        panic!("{failure}");
    }
    eprintln!(
        "In {projects} projects, Spring confirmed {rules} rules and {comparisons} comparisons."
    );
    // A reader that doubts everything would also have no false pass.
    assert!(rules >= projects / 4 && comparisons >= projects);
}
