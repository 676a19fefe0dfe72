//! Reads `[expect]`, where each line selects variants, perhaps a topic, a group or a cluster, and
//! compares metrics with numbers.

use std::ops::Range;

use super::catalogue::{METRICS, MetricInfo, MetricKind, USUAL_METRICS, metric_info};
use super::diagnostics::{Diagnostics, did_you_mean};
use super::draft::{Draft, Kind, normalize, report_unknown_topic};
use super::expression::{self, Selector};
use super::model::{Axis, Comparison, Expectation, Side};
use super::table::{Section, TableItem, text_at, type_of};

/// An expectation and the variants that it is for.
#[derive(Debug)]
pub(super) struct ExpectDraft {
    pub selector: Selector,
    pub expectation: Expectation,
    pub span: Range<usize>,
}

/// Reads `[expect]`. `axes` is `None` if the axes could not be read, and then selectors are not
/// checked against them.
pub(super) fn read(
    root: &Section<'_>,
    draft: &Draft,
    axes: Option<&[Axis]>,
    diagnostics: &mut Diagnostics,
) -> Vec<ExpectDraft> {
    let Some(section) = root.table("expect", "[expect]", diagnostics) else { return Vec::new() };

    let mut drafts = Vec::new();
    for entry in section.entries() {
        if !section.report_top_key(&entry.key.value, diagnostics) {
            drafts.extend(selected(&entry, draft, axes, root.file(), diagnostics));
        }
    }
    drafts
}

/// Reads one line of `[expect]`, such as `"acks=all" = { lost = 0 }`.
fn selected(
    entry: &TableItem<'_>,
    draft: &Draft,
    axes: Option<&[Axis]>,
    file: &str,
    diagnostics: &mut Diagnostics,
) -> Vec<ExpectDraft> {
    let name = &entry.key.value;
    if crate::metric_info(name).is_some() && !entry.item.is_table_like() {
        diagnostics
            .add(
                &entry.key.span,
                format!("the metric `{name}` needs the variants that it is expected of"),
            )
            .help(format!(
                "for all variants, write \"*\" = {{ {name} = {} }}",
                entry.item.to_string().trim()
            ));
        return Vec::new();
    }

    let mut pins = entry.key.read(expression::selector, diagnostics).map(|read| read.value.0);
    let topic = pins.as_mut().and_then(|pins| take_pin(pins, "topic"));
    let group = pins.as_mut().and_then(|pins| take_pin(pins, "group"));
    let cluster = pins.as_mut().and_then(|pins| take_pin(pins, "cluster"));
    let cluster = cluster.and_then(|name| {
        let side = [Side::Source, Side::Target].into_iter().find(|side| side.name() == name);
        if side.is_none() {
            diagnostics.add(&entry.key.span, "a mirror has `cluster=source` and `cluster=target`");
        }
        side
    });
    if let Some(topic) = &topic {
        report_unknown_topic(&entry.key.part(topic), draft, diagnostics);
    }
    if let Some(group) = &group {
        check_group(entry, group, topic.is_some(), draft, diagnostics);
    }
    let selector = pins.and_then(|pins| selector(entry, pins, axes, diagnostics));

    let Some(table) = entry.item.as_table_like() else {
        diagnostics
            .add(&entry.value_span(), "an expectation must be a table of metrics")
            .help(format!("write \"{}\" = {{ lost = 0 }}", entry.key.value));
        return Vec::new();
    };
    let section = Section::new(table, "the expectation", entry.key.span.clone(), file);

    let mut drafts = Vec::new();
    for metric in section.entries() {
        // The metrics are also read after a wrong selector, so that all mistakes are reported.
        let expectation =
            expectation(&metric, topic.as_deref(), group.as_deref(), file, diagnostics);
        if let Some(expectation) = expectation
            && let Some(selector) = &selector
        {
            drafts.push(ExpectDraft {
                selector: selector.clone(),
                expectation: Expectation { cluster, ..expectation },
                span: metric.key.span.start..metric.value_span().end,
            });
        }
    }
    drafts
}

fn check_group(
    entry: &TableItem<'_>,
    group: &str,
    has_topic: bool,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) {
    if has_topic {
        diagnostics.add(&entry.key.span, "a key can name a topic or a group, but not both");
    }

    let groups = || {
        draft.workloads.iter().filter_map(|workload| match &workload.kind {
            Kind::Consume { membership, .. } => Some(membership.as_ref()?.group.as_str()),
            Kind::Produce { .. } | Kind::Foreign(_) => None,
        })
    };
    if draft.workloads_are_complete && groups().all(|known| known != group) {
        diagnostics
            .add(&entry.key.part(group).span, format!("unknown group `{group}`"))
            .suggest(group, groups());
    }
}

/// Removes `name=value` from the parts of a selector, and returns the value.
fn take_pin(pins: &mut Vec<(String, String)>, name: &str) -> Option<String> {
    let index = pins.iter().position(|(pinned, _)| pinned == name)?;
    let (_, value) = pins.remove(index);
    Some(value)
}

/// Checks that the axes and values of a selector exist.
fn selector(
    entry: &TableItem<'_>,
    mut pins: Vec<(String, String)>,
    axes: Option<&[Axis]>,
    diagnostics: &mut Diagnostics,
) -> Option<Selector> {
    for (name, value) in &mut pins {
        let axes = axes?;
        let Some(axis) = axes.iter().find(|axis| axis.name == *name) else {
            let found = diagnostics.add(
                &entry.key.span,
                format!("no variant matches: the matrix has no axis `{name}`"),
            );
            match (name.as_str(), axes) {
                ("acks", _) => {
                    found.help("`acks` is not an axis when every produce workload sets it")
                }
                (_, []) => found.help(
                    "\"*\" selects the only variant, \"topic=NAME\" a topic and \
                     \"group=NAME\" a group",
                ),
                (name, axes) => found.suggest(name, axes.iter().map(|axis| axis.name.as_str())),
            };
            return None;
        };

        *value = normalize(name, value);
        if !axis.values.contains(value) {
            diagnostics
                .add(&entry.key.span, format!("no variant matches: `{name}` is never {value}"))
                .help(format!("its values are {}", axis.values.join(", ")));
            return None;
        }
    }
    Some(Selector(pins))
}

/// Reads one metric with its comparison, such as `lost = "> 0"`.
fn expectation(
    entry: &TableItem<'_>,
    topic: Option<&str>,
    group: Option<&str>,
    file: &str,
    diagnostics: &mut Diagnostics,
) -> Option<Expectation> {
    let name = entry.key.value.as_str();
    let Some(metric) = metric_info(name) else {
        let nearest = |is_check: bool| {
            let own = METRICS.iter().filter(|metric| metric.is_check() == is_check);
            did_you_mean(name, own.map(|metric| metric.name))
        };
        let help = nearest(false).or_else(|| nearest(true)).unwrap_or_else(|| {
            let usual = USUAL_METRICS.map(|usual| usual.name).join(", ");
            format!("the usual ones are {usual}; `faultline help scenario-reference.md` lists all")
        });
        diagnostics.add(&entry.key.span, format!("unknown metric `{name}`")).help(help);
        return None;
    };

    let mut refuse = |part: &str, has: fn(&MetricInfo) -> bool| {
        let names = Vec::from_iter(METRICS.iter().filter(|it| has(it)).map(|it| it.name));
        diagnostics
            .add(&entry.key.span, format!("`{name}` is not counted for each {part}"))
            .help(format!("a {part} has {}", names.join(", ")));
        None
    };
    if topic.is_some() && !metric.is_of_topics() {
        return refuse("topic", MetricInfo::is_of_topics);
    }
    if group.is_some() && !metric.is_of_groups() {
        return refuse("group", MetricInfo::is_of_groups);
    }

    let (compare, value) = expected(entry, &metric, file, diagnostics)?;
    if value == 0 && matches!(compare, Comparison::Lt | Comparison::Ge) {
        let truth = if compare == Comparison::Lt { "never" } else { "always" };
        diagnostics.add(&entry.value_span(), format!("this {truth} holds: a metric is 0 or more"));
        return None;
    }

    if metric.name.ends_with("write-outage") && (1..1_000).contains(&value) {
        diagnostics
            .add(&entry.value_span(), "`write-outage` counts a wait of up to 1 s as zero")
            .help("expect 0, or limit shorter waits with `latency`");
        return None;
    }

    Some(Expectation {
        metric: metric.name.to_owned(),
        topic: topic.map(str::to_owned),
        group: group.map(str::to_owned),
        cluster: None,
        compare,
        value,
    })
}

/// Reads the operator and the number that a metric is compared with. A time is in milliseconds.
fn expected(
    entry: &TableItem<'_>,
    metric: &MetricInfo,
    file: &str,
    diagnostics: &mut Diagnostics,
) -> Option<(Comparison, u64)> {
    let span = entry.value_span();
    let Some(value) = entry.item.as_value() else {
        diagnostics.add(&span, format!("`{}` must be compared with a number", entry.key.value));
        return None;
    };

    let is_time = metric.kind == MetricKind::Millis;
    if let Some(text) = value.as_str() {
        let parse = if is_time { expression::duration_compared } else { expression::comparison };
        return text_at(text, span, file).read(parse, diagnostics).map(|read| read.value);
    }
    if is_time && value.as_integer().is_some_and(|number| number != 0) {
        let message = format!("`{}` is a time, and needs a unit", entry.key.value);
        diagnostics.add(&span, message).help("for example \"< 5s\"");
        return None;
    }

    match value.as_integer().map(u64::try_from) {
        Some(Ok(number)) => Some((Comparison::Eq, number)),
        Some(Err(_)) => {
            diagnostics.add(&span, "a metric is 0 or more");
            None
        }
        None => {
            let message = format!(
                "`{}` must be an integer or a comparison, not {}",
                entry.key.value,
                type_of(value)
            );
            diagnostics.add(&span, message).help("for example 0, or \"> 0\"");
            None
        }
    }
}

/// Finds an expectation of one variant that contradicts earlier ones. Returns the first expectation
/// of the same metric, and then the contradicting one.
pub(super) fn contradiction<'a>(
    expect: &[&'a ExpectDraft],
) -> Option<(&'a ExpectDraft, &'a ExpectDraft)> {
    for (i, last) in expect.iter().enumerate() {
        let Expectation { metric, topic, group, cluster, .. } = &last.expectation;
        let same: Vec<&&ExpectDraft> = expect[..=i]
            .iter()
            .filter(|draft| {
                (&draft.expectation.metric, &draft.expectation.topic) == (metric, topic)
            })
            .filter(|draft| {
                (&draft.expectation.group, &draft.expectation.cluster) == (group, cluster)
            })
            .collect();

        // A comparison changes its result only next to its own number, so these candidates cover
        // all cases.
        let mut candidates = same.iter().flat_map(|draft| {
            let value = draft.expectation.value;
            [value.saturating_sub(1), value, value.saturating_add(1)]
        });
        let holds = |n: u64| {
            same.iter().all(|draft| draft.expectation.compare.holds(n, draft.expectation.value))
        };
        if !candidates.any(holds) {
            let first = same.first().expect("`last` is among them");
            return Some((*first, *last));
        }
    }
    None
}
