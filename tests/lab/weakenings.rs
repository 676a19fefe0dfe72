//! The incidents alone find one weak setting in a generated service, and fail for that weakness.
//!
//! Each weakening is applied to the first four textbook services that it fits. It counts as found
//! if an incident breaks its limit, and the same run passes without the weakening.

use std::convert::Infallible;
use std::fmt::Write as _;

use faultline_fuzz::generate::service::{Service, Settings};
use faultline_fuzz::incidents::Case;
use faultline_fuzz::reparsed;
use faultline_report::{JudgedRun, Language};
use faultline_runner::pool::{cores, in_order};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Role, Scenario, with_overrides};
use faultline_testkit::spread_sample;
use itertools::Itertools as _;

use crate::laws::service_of;
use crate::search_laws::table_until;
use crate::strategies::first_case;

const SERVICES: usize = 4;

/// The percentage that was last measured. The goal is 95.
const FOUND_PERCENT: usize = 88;

/// One setting that breaks one limit.
struct Weakening {
    /// The argument of `--set`.
    set: &'static str,
    limit: &'static str,
    /// Further settings, which the service has also without the weakening.
    context: &'static str,
    /// Lines of `[tolerate]`.
    tolerate: &'static str,
    needs: Needs,
    /// The services in which it was found at the first try, before any incident was changed for it.
    first_try: usize,
}

/// What a service must have, so that the weakening is one.
#[derive(Clone, Copy)]
enum Needs {
    Nothing,
    Stage,
    NoStage,
    NoTransactions,
    ClassicGroups,
    OwnControllers,
}

const ZONE: &str = "racks = 1";
/// A partial cut breaks every limit on waiting.
const WHOLE_ZONE: &str = "racks = 1\nkinds = ['-partial-cut']";
const ALL_MEMBERS: &str = "racks = 1\nkinds = ['+client-crash']";

const LOST: &str = "lost = 0";
const DUPLICATED: &str = "duplicated = 0";
const SKIPPED: &str = "skipped = 0";
const OUTAGE: &str = "write-outage = '< 2m'";
const DELAY: &str = "processing-delay = '< 3m'";

const fn weak(set: &'static str, limit: &'static str, tolerate: &'static str) -> Weakening {
    Weakening { set, limit, context: "", tolerate, needs: Needs::Nothing, first_try: SERVICES }
}

impl Weakening {
    const fn with(self, context: &'static str) -> Weakening {
        Weakening { context, ..self }
    }

    const fn at_first(self, first_try: usize) -> Weakening {
        Weakening { first_try, ..self }
    }

    const fn needs(self, needs: Needs) -> Weakening {
        Weakening { needs, ..self }
    }
}

static WEAKENINGS: [Weakening; 25] = [
    weak("acks=1", LOST, ZONE).with("enable.idempotence=false").needs(Needs::NoTransactions),
    weak("min.insync.replicas=1", LOST, ZONE).at_first(0),
    weak("unclean.leader.election.enable=true", LOST, "racks = 3\nkinds = ['crash']").at_first(0),
    weak("producer.on-error=ignore", LOST, ZONE).needs(Needs::NoTransactions),
    weak("enable.idempotence=false", DUPLICATED, ZONE).needs(Needs::NoTransactions),
    weak("producer.on-error=resend", DUPLICATED, ZONE).needs(Needs::NoTransactions),
    weak("commit=after", DUPLICATED, ZONE).needs(Needs::Stage),
    weak("max.in.flight.requests.per.connection=5", "reordered = 0", ZONE)
        .with("enable.idempotence=false and max.in.flight.requests.per.connection=1")
        .needs(Needs::NoTransactions),
    weak("isolation.level=read_uncommitted", "aborted-read = 0", ZONE)
        .needs(Needs::Stage)
        .at_first(1),
    weak("commit=before", SKIPPED, ZONE).needs(Needs::NoStage),
    weak("auto.offset.reset=latest", SKIPPED, ZONE),
    weak("retention.ms=60000", SKIPPED, ALL_MEMBERS).with("segment.ms=20000"),
    weak("delivery.timeout.ms=5000", "failed = 0", WHOLE_ZONE).with("request.timeout.ms=4000"),
    weak("replication-factor=2", OUTAGE, WHOLE_ZONE),
    weak("min.insync.replicas=3", OUTAGE, WHOLE_ZONE),
    weak("controller-racks=[\"a\", \"a\", \"b\"]", OUTAGE, WHOLE_ZONE)
        .needs(Needs::OwnControllers)
        .at_first(3),
    weak("broker.session.timeout.ms=150000", OUTAGE, WHOLE_ZONE),
    weak("producer.request.timeout.ms=200000", OUTAGE, WHOLE_ZONE)
        .with("delivery.timeout.ms=400000"),
    weak("transaction.state.log.replication.factor=1", OUTAGE, WHOLE_ZONE)
        .with("transaction.state.log.min.isr=1")
        .needs(Needs::Stage)
        .at_first(3),
    weak("offsets.topic.replication.factor=1", DELAY, WHOLE_ZONE),
    weak("session.timeout.ms=300000", DELAY, WHOLE_ZONE).needs(Needs::ClassicGroups),
    weak("consumer.rack=a", DELAY, WHOLE_ZONE).at_first(3),
    weak("processing=5s", DELAY, WHOLE_ZONE),
    weak("max.poll.interval.ms=1500", DELAY, WHOLE_ZONE)
        .with("processing=100ms and commit=after")
        .needs(Needs::NoStage)
        .at_first(1),
    weak("transaction.timeout.ms=600000", "stall = '< 3m'", WHOLE_ZONE)
        .needs(Needs::Stage)
        .at_first(0),
];

impl Needs {
    fn are_met_by(self, service: &Service) -> bool {
        let variant = service.scenario().variants.remove(0);
        let has_stage = variant.workloads.iter().any(|client| client.output().is_some());
        match self {
            Needs::Nothing => true,
            Needs::Stage => has_stage,
            Needs::NoStage => !has_stage,
            Needs::NoTransactions => !variant.has_transactions(),
            Needs::ClassicGroups => !service.text().contains("group.protocol"),
            Needs::OwnControllers => !variant.cluster.is_combined,
        }
    }
}

impl Weakening {
    /// The services that it fits, each as its text without and with the weakening.
    fn pairs(&self) -> impl Iterator<Item = [String; 2]> {
        (1..=200).filter_map(|seed| {
            let mut service = service_of(Settings::Textbook, seed);
            service.faults.clear();
            service.remove_records();
            service.tolerate = self.tolerate.to_owned();
            service.expect = format!("'*' = {{ {} }}", self.limit);
            if !self.needs.are_met_by(&service) {
                return None;
            }

            let safe = changed(&service.text(), self.context)?;
            Some([safe.clone(), changed(&safe, self.set)?])
        })
    }
}

fn read(text: &str) -> Scenario {
    faultline_scenario::parse("service", "", text).unwrap()
}

/// `None` if some client's library lacks the setting.
fn changed(text: &str, set: &str) -> Option<String> {
    if set.is_empty() {
        return Some(text.to_owned());
    }
    with_overrides(&read(text), text, &[set.to_owned()]).ok().map(|(text, _)| text)
}

/// Whether the faults, the load and the links of a failed run break no limit of the safe service.
fn is_survived(safe: &str, scenario: &Scenario) -> bool {
    let failed = &scenario.variants[0];
    let mut twin = Scenario { duration: scenario.duration, ..read(safe) };
    let variant = &mut twin.variants[0];
    variant.faults.clone_from(&failed.faults);
    variant.expect.clone_from(&failed.expect);
    variant.cluster.link = failed.cluster.link;
    for (client, other) in variant.workloads.iter_mut().zip(&failed.workloads) {
        if let (Role::Producer { load, .. }, Some(other)) = (&mut client.role, other.load()) {
            load.records = other.records;
            load.rate = other.rate;
        }
    }

    let twin = reparsed(&twin).unwrap();
    let run =
        JudgedRun::with_metrics(&twin, 0, &run_one(&twin, 0, twin.seed, RunOptions::default()));
    run.conclusion.is_complete && !run.conclusion.expectations.iter().any(|it| it.has_failed())
}

/// The title of the first incident that fails for the weakness.
fn incident_that_finds([safe, weak]: &[String; 2]) -> Option<String> {
    let is_proof = |case: &Case| !case.failed.is_empty() && is_survived(safe, &case.scenario);
    let table = table_until(&read(weak), |row| row.cases.iter().any(is_proof));
    let row = table.rows.iter().find(|row| row.cases.iter().any(is_proof))?;
    Some(row.title.say(Language::English))
}

#[test]
fn each_weakening_fits_four_services() {
    for weakening in &WEAKENINGS {
        assert_eq!(weakening.pairs().take(SERVICES).count(), SERVICES, "{}", weakening.set);
    }
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn the_incidents_still_find_the_generated_weak_setups() {
    let wanted = std::env::var("FAULTLINE_WEAKENING").unwrap_or_default();
    let weakenings = WEAKENINGS.iter().filter(|it| it.set.contains(&wanted)).collect_vec();
    let pairs = weakenings.iter().flat_map(|it| it.pairs().take(SERVICES)).collect_vec();

    let mut found = Vec::new();
    let collect = |(pair, incident): (&[String; 2], Option<String>)| {
        let set = weakenings[found.len() / SERVICES].set;
        println!("{set}: {}", incident.as_deref().unwrap_or("not found"));
        if incident.is_none() {
            println!("{}", pair[1]);
        }
        found.push(incident);
        Ok::<(), Infallible>(())
    };
    let examine = |pair| (pair, incident_that_finds(pair));
    let Ok(()) = in_order(Vec::from_iter(&pairs), cores(), examine, |_| false, collect);

    let mut rows = String::new();
    for (weakening, found) in weakenings.iter().zip(found.chunks(SERVICES)) {
        let Weakening { set, limit, first_try, .. } = weakening;
        let now = found.iter().flatten().count();
        let when = found.iter().flatten().sorted().dedup().join("; ");
        writeln!(rows, "| `{set}` | `{limit}` | {first_try} | {now} | {when} |").unwrap();
    }
    let total = found.iter().flatten().count();
    let at_first: usize = weakenings.iter().map(|it| it.first_try).sum();
    writeln!(rows, "| all | | {at_first} | {total} | |").unwrap();

    println!("{rows}");
    if std::env::var_os("FAULTLINE_BLESS").is_some() && wanted.is_empty() {
        write_into_report(&rows);
    }
    assert!(total * 100 >= FOUND_PERCENT * found.len(), "{total} of {}", found.len());
}

/// The library cannot play each incident in each of its moments, so it may need a few draws.
#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn within_256_cases_the_library_finds_what_the_incidents_find() {
    let weakenings = spread_sample(4, WEAKENINGS.iter());

    let examine = |weakening: &'static Weakening| {
        let pair = weakening.pairs().next().unwrap();
        let [safe, weak] = &pair;
        let is_proof = |case: &faultline_sim::Scenario| {
            case.run().check().is_err_and(|why| why.starts_with("expected"))
                && is_survived(safe, &read(&case.to_string()))
        };
        let found = first_case(&faultline_sim::Scenario::parse(weak).unwrap(), 1, is_proof);
        (weakening.set, found.is_some() || incident_that_finds(&pair).is_none())
    };
    let mut missed = Vec::new();
    let collect = |(set, is_as_good): (_, bool)| {
        println!("{set}: {}", if is_as_good { "holds" } else { "only the incidents find it" });
        if !is_as_good {
            missed.push(set);
        }
        Ok::<(), Infallible>(())
    };
    let Ok(()) = in_order(weakenings, cores(), examine, |_| false, collect);
    assert_eq!(missed, [""; 0]);
}

/// Replaces the rows of the report's last table.
fn write_into_report(rows: &str) {
    const RULE: &str = "|---|---|---|---|---|\n";
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("reports/weak-setups.md");
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, _) = text.rsplit_once(RULE).unwrap();
    std::fs::write(path, format!("{before}{RULE}{rows}")).unwrap();
}
