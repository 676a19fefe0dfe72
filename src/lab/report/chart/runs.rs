//! Charts that compare variants: the records that are lost, the time without writes, and the
//! latency.

use indexmap::IndexMap;
use itertools::Itertools as _;
use plotters::style::RGBColor;

use super::bars::{Bar, Bars, Panel, Rows};
use super::sheet::{Axis, Mark, PLAIN, RIGHT, Sheet, round_time};
use super::{BLUE, MUTED, ORANGE, PURPLE, Picture, SKY, VERMILION, counted, duration, number};
use crate::{Sample, Share, median};

const LEGEND: [(RGBColor, &str); 4] = [
    (VERMILION, "acknowledged, then lost"),
    (ORANGE, "sent with acks=0, and missing"),
    (PURPLE, "other harm"),
    (BLUE, "pauses of more than 1 s, in the worst partition"),
];

const NOTHING_LOST: &str = "No record is lost.";

/// A kind of harm other than a loss: its heading, the end of a sentence about it, and its count.
type Harm = (&'static str, &'static str, fn(&Sample) -> u64);

/// The worst kind comes first.
const HARMS: [Harm; 6] = [
    ("Records unreadable", "could not be read", |run| run.unreadable),
    ("Records skipped", "skipped by consumers", |run| run.skipped),
    ("Records duplicated", "duplicated", |run| run.duplicated),
    ("Sends that failed", "failed", |run| run.failed),
    ("Records reprocessed", "reprocessed", |run| run.reprocessed),
    ("Records deleted", "deleted on purpose", |run| run.deleted),
];

/// The charts of some runs.
pub struct OfRuns {
    pub durability: Picture,
    pub latency: Picture,
}

/// The runs of one row. Those that did not finish say nothing about records, so they are only
/// counted.
struct Variant<'a> {
    label: String,
    runs: Vec<&'a Sample>,
    unfinished: usize,
}

/// Charts runs with a row for each label. `name` says where they come from, and `assumed` describes
/// their machines.
pub fn of_runs(name: &str, assumed: &str, runs: &[Sample]) -> OfRuns {
    with_lead(None, name, assumed, runs)
}

/// Charts one scenario on a page of many. The title names it, because its result does not hold for
/// the others.
pub fn of_example(name: &str, assumed: &str, runs: &[Sample]) -> Picture {
    with_lead(Some(format!("In {name}:")), name, assumed, runs).durability
}

fn with_lead(lead: Option<String>, name: &str, assumed: &str, runs: &[Sample]) -> OfRuns {
    let variants = variants(runs);
    let seeds = match runs.len() / variants.len().max(1) {
        0 | 1 => format!("seed {}", runs.first().map_or(0, |run| run.seed)),
        seeds => format!("{} with the same seeds in every row", counted(seeds as u64, "run")),
    };
    let subtitle = format!("{name}, {seeds}. Assumed: {assumed}.");
    let harms = harms(&variants);
    // A title says that something did not happen only if nothing worse did.
    let (harm, is_bad) = (
        harm_sentence(&variants, &harms),
        variants.iter().any(|of| of.loses() || of.unfinished > 0),
    );
    let gone = Some(gone_sentence(&variants)).filter(|gone| gone != NOTHING_LOST || harm.is_none());
    let pause = pause_sentence(&variants, !is_bad && harm.is_none());
    let title = [lead, gone, harm, pause].into_iter().flatten().join(" ");
    let durability = bars(title, subtitle.clone(), &variants, &harms, "run").draw();
    OfRuns { durability, latency: latency(&subtitle, &variants) }
}

/// Charts many scenarios with a row for each value of acks. Each scenario has its worst run under
/// each of its values.
pub fn of_scenarios(scenarios: &[&[Sample]]) -> Picture {
    // Rows can be compared only if they hold the same scenarios, so the chart takes those with the
    // most values of acks.
    let values = |runs: &[Sample]| runs.iter().map(|run| run.label.clone()).collect::<Vec<_>>();
    let sets: Vec<Vec<String>> = scenarios.iter().map(|runs| values(runs)).collect();
    let set =
        sets.iter().max_by_key(|set| (set.len(), sets.iter().filter(|other| other == set).count()));
    let chosen = || scenarios.iter().filter(|runs| Some(&values(runs)) == set);
    let runs: Vec<Sample> = chosen().flat_map(|runs| runs.iter().cloned()).collect();
    let (variants, all) = (variants(&runs), counted(chosen().count() as u64, "scenario"));
    let losing = |of: &Variant<'_>| {
        format!("{} with {}", of.runs.iter().filter(|run| run.all_lost() > 0).count(), of.label)
    };
    let title = match variants.iter().any(Variant::loses) {
        _ if variants.is_empty() => {
            "No scenario has finished a run with one value of acks and no planted defect."
                .to_owned()
        }
        true => format!(
            "Of {all}, records are lost in {}.",
            listed(variants.iter().map(losing).collect())
        ),
        false => format!("No record is lost in {all}."),
    };
    let subtitle = format!(
        "The scenarios that ran with {}, each with its worst variant. Runs with planted defects \
         are left out. Scenarios are written to cause damage, so these shares are no \
         probabilities.",
        listed(set.cloned().unwrap_or_default())
    );
    bars(
        title,
        if variants.is_empty() { String::new() } else { subtitle },
        &variants,
        &[],
        "scenario",
    )
    .draw()
}

fn variants(runs: &[Sample]) -> Vec<Variant<'_>> {
    let mut all: IndexMap<&str, Vec<&Sample>> = IndexMap::new();
    for run in runs {
        all.entry(&run.label).or_default().push(run);
    }
    let variant = |(label, runs): (&str, Vec<_>)| {
        let (runs, unfinished): (Vec<&Sample>, Vec<_>) =
            runs.into_iter().partition(|run: &&Sample| run.is_finished);
        Variant { label: label.to_owned(), runs, unfinished: unfinished.len() }
    };
    all.into_iter().map(variant).collect()
}

impl Variant<'_> {
    fn loses(&self) -> bool {
        self.most(Sample::all_lost) > 0
    }

    fn most(&self, figure: fn(&Sample) -> u64) -> u64 {
        self.runs.iter().map(|run| figure(run)).max().unwrap_or(0)
    }

    /// The parts of its label: `acks=1`, `min.insync.replicas=2`.
    fn settings(&self) -> impl Iterator<Item = &str> {
        self.label.split(", ")
    }

    fn records(
        &self,
        figure: fn(&Sample) -> u64,
        color: RGBColor,
        sample: &str,
        has_room: bool,
    ) -> Bar {
        let values: Vec<u64> = self.runs.iter().map(|run| figure(run)).collect();
        let share = Share::of(
            values.iter().filter(|value| **value > 0).count() as u64,
            values.len() as u64,
        );
        let most = number(self.most(figure));
        let text = match values[..] {
            [] => "did not finish".to_owned(),
            [0] => "none".to_owned(),
            [_] => format!("{most} of {} sent", number(self.runs[0].sent)),
            _ if share.hits == 0 => format!("none in {}", counted(share.runs, sample)),
            _ if sample == "run" && has_room => {
                format!("up to {most}, in {} runs ({})", share.text(), share.interval_text())
            }
            _ => format!("up to {most}, in {} {sample}s", share.text()),
        };
        Bar { values, color, text }
    }

    fn pauses(&self) -> Bar {
        let values: Vec<u64> = self.runs.iter().filter_map(|run| run.pause_us).collect();
        let (middle, most) =
            (median(values.iter().copied()), values.iter().max().copied().unwrap_or(0));
        let text = match middle.map(duration) {
            None if self.runs.is_empty() => String::new(),
            None if self.runs[0].sent == 0 => "nothing was sent".to_owned(),
            None => "not known: acks=0 never waits".to_owned(),
            Some(_) if most == 0 => "none".to_owned(),
            Some(middle) if middle == duration(most) => middle,
            Some(_) if middle == Some(0) => format!("mostly none, at most {}", duration(most)),
            Some(middle) => format!("{middle}, at most {}", duration(most)),
        };
        Bar { values, color: BLUE, text }
    }
}

/// The two worst kinds of other harm that happened. More panels would be too narrow.
fn harms(variants: &[Variant<'_>]) -> Vec<Harm> {
    HARMS.into_iter().filter(|harm| variants.iter().any(|of| of.most(harm.2) > 0)).take(2).collect()
}

fn bars(
    title: String,
    subtitle: String,
    variants: &[Variant<'_>],
    harms: &[Harm],
    sample: &'static str,
) -> Bars {
    let panel = |heading: &str, is_time, bar: &dyn Fn(&Variant<'_>) -> Bar| Panel {
        heading: heading.to_owned(),
        is_time,
        bars: variants.iter().map(bar).collect(),
    };
    let color = |of: &Variant<'_>| {
        if of.most(|run| run.missing) > of.most(|run| run.lost) { ORANGE } else { VERMILION }
    };
    // Four panels leave no room for the interval of a share.
    let has_room = harms.len() < 2;
    let mut panels = vec![panel("Records lost", false, &|of| {
        of.records(Sample::all_lost, color(of), sample, has_room)
    })];
    panels.extend(
        harms
            .iter()
            .map(|harm| panel(harm.0, false, &|of| of.records(harm.2, PURPLE, sample, has_room))),
    );
    panels.push(panel("Time without writes", true, &|of| of.pauses()));
    let labels = variants.iter().map(|of| of.label.clone()).collect();
    Bars { title, subtitle, labels, panels, legend: LEGEND.to_vec(), sample }
}

fn gone_sentence(all: &[Variant<'_>]) -> String {
    let (losing, keeping): (Vec<&Variant<'_>>, Vec<_>) = all.iter().partition(|of| of.loses());
    let unfinished: usize = all.iter().map(|of| of.unfinished).sum();
    let worst = losing.iter().rev().max_by_key(|of| of.most(Sample::all_lost));
    let is_unsure = all.iter().any(|of| of.most(|run| run.unreadable) > 0);
    match (all, worst) {
        _ if unfinished > 0 => format!("{} did not finish.", counted(unfinished as u64, "run")),
        _ if all.iter().all(|of| of.most(|run| run.sent) == 0) => "No record was sent.".to_owned(),
        (_, None) => NOTHING_LOST.to_owned(),
        ([one], Some(_)) => match one.runs[..] {
            [run] => format!(
                "{} of {} {} lost.",
                number(run.all_lost()),
                counted(run.sent, "record"),
                are(run.all_lost())
            ),
            _ => {
                let hits = one.runs.iter().filter(|run| run.all_lost() > 0).count();
                format!("Records are lost in {hits} of {} runs.", one.runs.len())
            }
        },
        (_, Some(worst)) if keeping.is_empty() => {
            format!("Every variant lost records, up to {}.", number(worst.most(Sample::all_lost)))
        }
        _ => match (common(&keeping, &losing).filter(|_| !is_unsure), common(&losing, &keeping)) {
            (Some(settings), _) => format!("Only {settings} kept every record."),
            (None, Some(settings)) => format!("Only {settings} lost records."),
            (None, None) => format!("{} of {} variants lost records.", losing.len(), all.len()),
        },
    }
}

fn are(count: u64) -> &'static str {
    if count == 1 { "is" } else { "are" }
}

/// The settings that all of `these` share, if they tell them from all `others`. A single setting is
/// preferred.
fn common(these: &[&Variant<'_>], others: &[&Variant<'_>]) -> Option<String> {
    let has = |of: &&Variant<'_>, settings: &[&str]| {
        settings.iter().all(|one| of.settings().any(|own| own == *one))
    };
    let mut shared: Vec<&str> =
        these.first()?.settings().filter(|one| these.iter().all(|of| has(of, &[one]))).collect();
    let tells = |settings: &[&str]| !others.iter().any(|of| has(of, settings));
    for needless in shared.clone() {
        let fewer: Vec<&str> = shared.iter().copied().filter(|one| *one != needless).collect();
        if !fewer.is_empty() && tells(&fewer) {
            shared = fewer;
        }
    }
    (tells(&shared) && shared.len() <= 2).then(|| shared.join(" with "))
}

/// Words the largest value of a figure in all runs, with `up to` unless all runs have it.
fn largest(
    all: &[Variant<'_>],
    figure: impl Fn(&Sample) -> Option<u64>,
    text: impl Fn(u64) -> String,
) -> Option<String> {
    let values = || all.iter().flat_map(|of| &of.runs).filter_map(|run| figure(run));
    let most = values().max().filter(|most| *most > 0)?;
    Some(if values().all(|value| text(value) == text(most)) {
        text(most)
    } else {
        format!("up to {}", text(most))
    })
}

fn harm_sentence(all: &[Variant<'_>], harms: &[Harm]) -> Option<String> {
    let (_, what, figure) = harms.first()?;
    let records = largest(all, |run| Some(figure(run)), |count| counted(count, "record"))?
        .replace("up to", "Up to");
    let verb = match *what {
        "could not be read" | "failed" => "",
        _ if records.ends_with('s') => "were ",
        _ => "was ",
    };
    let (harmed, spared): (Vec<&Variant<'_>>, Vec<_>) =
        all.iter().partition(|of| of.most(*figure) > 0);
    let only = common(&harmed, &spared)
        .filter(|_| !spared.is_empty())
        .map(|settings| format!(", only with {settings}"));
    Some(format!("{records} {verb}{what}{}.", only.unwrap_or_default()))
}

fn pause_sentence(all: &[Variant<'_>], is_harmless: bool) -> Option<String> {
    let is_measured = all.iter().flat_map(|of| &of.runs).any(|run| run.pause_us.is_some());
    match largest(all, |run| run.pause_us, duration) {
        Some(time) => Some(format!("Writes stopped for {time}.")),
        None => (is_measured && is_harmless)
            .then(|| "Writes never stopped for more than 1 s.".to_owned()),
    }
}

/// `a, b and c`
fn listed(mut parts: Vec<String>) -> String {
    let last = parts.pop().unwrap_or_default();
    if parts.is_empty() { last } else { format!("{} and {last}", parts.join(", ")) }
}

fn latency(subtitle: &str, variants: &[Variant<'_>]) -> Picture {
    let of_variant = |of: &Variant<'_>| {
        let [p50, p99, most] =
            [0, 1, 2].map(|at| median(of.runs.iter().filter_map(|run| Some(run.latency_us?[at]))));
        Some([p50?, p99?, most?])
    };
    let times: Vec<Option<[u64; 3]>> = variants.iter().map(of_variant).collect();
    let known = || {
        times.iter().zip(variants).filter_map(|(times, of)| Some(((*times)?, of.label.as_str())))
    };
    let (Some(fast), Some(slow)) =
        (known().min_by_key(|of| of.0[0]), known().max_by_key(|of| of.0[0]))
    else {
        return Sheet::new(
            "No run finished with an acknowledged record, so there is no latency.",
            subtitle,
        )
        .finish();
    };
    let with =
        |label: &str| if label.contains(", ") { String::new() } else { format!(" with {label}") };
    let title = match [fast, slow].map(|of| duration(of.0[0])) {
        [fast, slow] if fast == slow => format!("The median latency is {fast}."),
        [low, high] => {
            format!("The median latency goes from {low}{} to {high}{}.", with(fast.1), with(slow.1))
        }
    };
    let mut sheet = Sheet::new(&title, subtitle);
    let labels: Vec<String> = variants.iter().map(|of| of.label.clone()).collect();
    let rows = Rows::of(&sheet, &labels);
    let axis =
        Axis::logarithmic(fast.0[0], known().map(|of| of.0[2]).max().unwrap_or(0), round_time);
    let plot = rows.plot(
        &sheet,
        rows.left..RIGHT - 16,
        "Time from send to acknowledgement, including faults (logarithmic)",
        axis,
    );
    for (row, times) in times.iter().take(rows.count).enumerate() {
        let (y, above) = (f64::from(rows.middle(row)), (rows.left + 4, rows.middle(row) - 17));
        let Some(times) = times else {
            sheet.label(above, "no acknowledgements", PLAIN.colored(MUTED));
            continue;
        };
        let ([p50, p99, most], [median, tail, slowest]) =
            (times.map(|time| time as f64), times.map(duration));
        plot.line([(p99, y), (most, y)], SKY, 2);
        plot.line([(p50, y), (p99, y)], BLUE, 2);
        sheet.mark(plot.pixel(p99, y), Mark::Ring(BLUE));
        sheet.mark(plot.pixel(p50, y), Mark::Dot(BLUE));
        let text = format!("median {median}, p99 {tail}, slowest {slowest}");
        let x = (plot.pixel(p50, y).0 - 4).min(RIGHT - PLAIN.width(&text)).max(above.0);
        sheet.label((x, above.1), &text, PLAIN);
    }
    rows.finish(&mut sheet, &labels);
    let p99 = "p99: 99 of 100 records were at least this fast";
    sheet.legend(&[
        (Mark::Dot(BLUE), "median"),
        (Mark::Ring(BLUE), p99),
        (Mark::Line(SKY, 2), "up to the slowest"),
    ]);
    sheet.finish()
}
