//! The series of the chart agree with the metrics of their run.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_fuzz::{Profile, generate};
use faultline_run_report::chart::{IncidentChart, Layout};
use faultline_run_report::series::{Machines, Series, Steps};
use faultline_run_report::{CheckedRun, Harm, Language, Metric, View, headline};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{load, parse};
use faultline_testkit::sample;
use faultline_trace::TraceKind;

/// The time before `end` in which a count was above zero.
fn time_above_zero(steps: &Steps<u64>, end: Duration) -> Duration {
    let ends = steps.iter().skip(1).map(|(at, _)| *at).chain([end]);
    steps.iter().zip(ends).filter(|((_, count), _)| *count > 0).map(|((at, _), to)| to - *at).sum()
}

/// At each change, the servers lead as many partitions as are not offline.
fn check_leaders(series: &Series, place: &str) {
    let Some(partitions) = &series.partitions else { return };

    fn at<T: Copy>(steps: &Steps<T>, at: Duration) -> T {
        steps.iter().rfind(|(since, _)| *since <= at).expect("steps begin at zero").1
    }

    let changes = series.servers.iter().flat_map(|lane| &lane.states).map(|(time, _)| *time);
    for time in changes {
        let leading = series.servers.iter().map(|it| Some(at(&it.states, time).replicas?.leading));
        if let Some(leading) = leading.sum::<Option<usize>>() {
            let online = at(&partitions.existing, time) - at(&partitions.offline, time);
            assert_eq!(leading as u64, online, "{place} at {time:?}");
        }
    }
}

/// A broker is down before each of its restarts, however it has stopped. Returns their number.
fn check_restarts(series: &Series, outcome: &RunOutcome, place: &str) -> u64 {
    let mut restarts = 0;
    for lane in &series.servers {
        let Machines::Broker(name) = &lane.machines else { continue };
        let events = Vec::from_iter(outcome.trace.iter().filter(|it| *it.machine == **name));

        for pair in events.windows(2).filter(|pair| pair[0].at < pair[1].at) {
            if pair[1].what == TraceKind::Started && pair[1].at > outcome.started_at {
                let at = pair[1].at.since(outcome.started_at);
                let before = lane.states.iter().rfind(|(since, _)| *since < at);
                assert_eq!(before.map(|(_, state)| state.down), Some(1), "{place}: {name} {at:?}");
                restarts += 1;
            }
        }
    }
    restarts
}

/// The cluster, each topic and each group has the wait that its metric counts.
fn check_each_part_has_its_wait(run: &CheckedRun, series: &Series, place: &str) {
    let has_wait =
        |view, metric| series.waits.iter().any(|it| (it.view, it.metric) == (view, metric));

    for view in run.metrics.topics.keys().map(|it| View::topic(it)).chain([View::SOURCE]) {
        let has_outage = run.metrics.shown_in(view, Metric::WriteOutage) > 0;
        assert_eq!(has_wait(view, Metric::WriteOutage), has_outage, "{place}: {view:?}");
    }
    for view in run.metrics.groups.iter().copied().map(View::Group) {
        if run.metrics.shown_in(view, Metric::ProcessingDelay) > 0 {
            assert!(has_wait(view, Metric::ProcessingDelay), "{place}: {view:?}");
        }
    }
}

#[test]
fn the_series_of_drawn_runs_add_up_to_their_metrics() {
    let mut seen = BTreeMap::<&str, u64>::new();
    let profiles = [Profile::All, Profile::Groups, Profile::Replication, Profile::Production];
    for (seed, profile) in sample(40, 1..=1_000).into_iter().zip(profiles.into_iter().cycle()) {
        let scenario = generate::scenario(profile, seed);
        let variant = &scenario.variants[0];
        let outcome = run_one(&scenario, 0, seed, RunOptions::default());
        let run = CheckedRun::with_series(&scenario, 0, &outcome);
        let series = run.series.as_deref().unwrap();
        let metric = |metric| run.metrics.shown_in(View::SOURCE, metric);
        let place = format!("{profile:?} {seed}");

        // The series begin after the records of the past.
        let has_past = variant.workloads.iter().any(|workload| workload.is_past());
        if !has_past {
            assert_eq!(series.acked.iter().sum::<u64>(), metric(Metric::Acked), "{place}");
        }

        for wait in &series.waits {
            let length: Duration = wait.periods.iter().map(|it| it.end - it.start).sum();
            let Some(value) = run.metrics.get_in(wait.view, wait.metric) else { continue };
            let shown = length.as_millis() as u64;
            let is_cut = has_past && wait.periods[0].start.is_zero() && shown < value;
            assert!(value.abs_diff(shown) <= 1 || is_cut, "{place}: {value} {wait:?}");
            *seen.entry("waits").or_default() += 1;
        }
        check_each_part_has_its_wait(&run, series, &place);

        // A record whose time is not known has no mark, and the chart says so.
        for harm in [Harm::Lost, Harm::Skipped, Harm::Duplicated, Harm::Reprocessed] {
            let marks = series.harmed.iter().filter(|records| records.harm == harm);
            let marked: u64 = marks.flat_map(|it| &it.counts).map(|(_, count)| count).sum();
            let all = run.metrics.total(harm).amount;
            assert!(marked <= all, "{place}: {marked} of {all} {harm:?}");
            if marked < all {
                println!("{place}: {marked} of {all} {harm:?} have a mark");
            }
            *seen.entry("harmed").or_default() += all;
            *seen.entry("marked").or_default() += marked;
        }

        let partitions = series.partitions.as_ref().unwrap();
        let end = outcome.ended_at.since(outcome.started_at);
        let time = time_above_zero(&partitions.under_replicated, end).as_millis() as u64;
        // The metric is the longest time of one partition, and the series covers all of them.
        let longest = metric(Metric::UnderReplicated);
        assert!(longest <= time && (longest > 0) == (time > 0), "{place}: {longest} of {time}");
        *seen.entry("under-replicated").or_default() += u64::from(time > 0);
        check_leaders(series, &place);
        *seen.entry("restarts").or_default() += check_restarts(series, &outcome, &place);

        let total = series.committed_lag.iter().map(|(_, lag)| *lag).max().unwrap_or(0);
        let single = metric(Metric::CommittedLag);
        assert!(single <= total && total <= single * partitions.most(), "{place}: {total}");
        *seen.entry("lag").or_default() += u64::from(total > 0);
    }

    assert!(seen.values().all(|count| *count >= 5), "{seen:?}");
    assert!(seen["marked"] * 10 >= seen["harmed"] * 9, "{seen:?}");
}

#[test]
fn a_broker_that_halts_is_down() {
    let scenario =
        load(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/disks/full-disks.toml")))
            .unwrap();
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let series = CheckedRun::with_series(&scenario, 0, &outcome).series.unwrap();
    assert!(check_restarts(&series, &outcome, "full-disks") > 0);
}

#[test]
fn only_the_topic_whose_expectation_has_failed_is_red() {
    for (harmed, spared) in [("a", "b"), ("b", "a")] {
        let text = format!(
            "# One topic waits.
            topic = [
                {{ name = '{harmed}', replicas = [[1]] }},
                {{ name = '{spared}', replicas = [[2]] }},
            ]
            workload = [
                {{ kind = 'produce', topic = 'a', acks = 1, records = 40, rate = 4 }},
                {{ kind = 'produce', topic = 'b', acks = 1, records = 40, rate = 4 }},
            ]
            fault = [
                {{ at = '1s', do = 'pause', target = 'broker(1)', for = '6s' }},
                {{ at = '1s', do = 'pause', target = 'broker(2)', for = '2s' }},
            ]
            expect.'topic=a' = {{ write-outage = '< 4s' }}
            expect.'topic=b' = {{ write-outage = '< 4s' }}"
        );
        let scenario = parse("a", "", &text).unwrap();
        let run = &CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));

        let texts = texts_of_chart(run);
        assert!(caption(&texts, "Write outage", &format!("topic {harmed}")).is_red, "{texts:?}");
        assert!(!caption(&texts, "Write outage", &format!("topic {spared}")).is_red, "{texts:?}");
    }
}

#[derive(Debug)]
struct ChartText {
    text: String,
    is_red: bool,
}

/// The texts of a run's chart, from the top down.
fn texts_of_chart(run: &CheckedRun) -> Vec<ChartText> {
    let series = run.series.as_ref().unwrap();
    let incident = IncidentChart { run, series, asked: None, markers: &[] };
    let svg = incident.draw(Layout::Wide, Language::English).svg();

    let text_of = |element: &str| {
        let (attributes, rest) = element.split_once('>').unwrap();
        let (text, _) = rest.split_once("</text>").unwrap();
        ChartText { text: text.trim().replace("&lt;", "<"), is_red: attributes.contains("#C22A3A") }
    };
    svg.split("<text ").skip(1).map(text_of).collect()
}

/// The first caption in the row with this name and this detail.
#[track_caller]
fn caption<'a>(texts: &'a [ChartText], name: &str, detail: &str) -> &'a ChartText {
    let row = texts.windows(3).find(|row| row[0].text == name && row[1].text == detail);
    &row.unwrap_or_else(|| panic!("no {name} of {detail}: {texts:?}"))[2]
}

fn shipped(path: &str) -> CheckedRun {
    let scenario =
        load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios").join(path)).unwrap();
    CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, scenario.seed, RunOptions::default()))
}

#[test]
fn each_topic_and_each_group_has_its_row_with_times() {
    let run = shipped("production/pipeline-in-three-zones.toml");
    let texts = texts_of_chart(&run);

    let outage = |topic| &caption(&texts, "Write outage", topic).text;
    assert!(outage("topic payments").ends_with("(10.6 s to 40.6 s), expected < 45 s"), "{texts:?}");
    assert!(outage("topic ledger").contains("(41.2 s to 71.3 s)"), "{texts:?}");

    for group in ["booking", "fraud", "settlement"] {
        let delay = run.metrics.shown_in(View::group(group), Metric::ProcessingDelay);
        let shown = &caption(&texts, "Processing delay", &format!("group {group}")).text;
        assert!(shown.starts_with(&(Language::English.duration(delay) + " (")), "{shown}");
    }
}

#[test]
fn the_chart_has_the_crash_of_a_member_and_the_records_that_it_skips() {
    let run = shipped("groups/commit-before-processing.toml");
    let texts = texts_of_chart(&run);

    let end = caption(&texts, "Members that ended", "group billing");
    assert_eq!(end.text, "consumer-1 crashed at 12 s, back at 13 s");

    // They are skipped when the member, whose session has expired, resumes beyond them.
    let row = texts.windows(2).find(|row| row[0].text == "Skipped").expect("it has a row");
    assert_eq!(row[1].text, "40 records (17.9 s)");
}

#[test]
fn a_member_that_moves_to_the_target_of_a_mirror_has_not_crashed() {
    let run = shipped("mirror/mirror-failover.toml");
    assert!(run.metrics.has_failed_over() && !run.metrics.groups.is_empty());
    assert_eq!(run.series.unwrap().member_ends, []);
}

#[test]
fn a_headline_rounds_its_time() {
    let run = shipped("production/pipeline-in-three-zones.toml");
    assert!((68_850..68_950).contains(&run.metric("processing-delay")));
    assert!(headline(&run).contains("up to 68.9 s behind"), "{}", headline(&run));
}
