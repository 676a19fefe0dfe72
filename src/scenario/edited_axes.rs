//! Reads a scenario whose matrix has keys, such as `replication-factor` or `linger.ms`.
//!
//! Each combination of their values is written into the text, as `--set` would, and that text is
//! read. The variants of all these texts make the scenario.

use itertools::Itertools as _;
use toml_edit::{DocumentMut, table};

use crate::diagnostics::{Diagnostics, Lines};
use crate::draft::AxisDraft;
use crate::edit::Edit;
use crate::overrides::{Refusal, claim_and_body, with_settings};
use crate::table::{Section, Spanned};
use crate::{Origin, Scenario, ScenarioError, Variant, format_duration};

/// One value of each edited axis.
type Point<'a> = [(&'a AxisDraft, &'a Spanned<String>)];

/// `root` is the user's text, and `axes` are its edited axes.
pub(crate) fn read(
    origin: Origin<'_>,
    root: &Section<'_>,
    axes: &[AxisDraft],
) -> Result<Scenario, ScenarioError> {
    let values = axes.iter().map(|axis| axis.values.iter().map(move |value| (axis, value)));
    let mut parts = Vec::new();
    for point in values.multi_cartesian_product() {
        let part = read_at(origin, root.file(), &point);
        parts.push(part.map_err(|refusal| error_of(&refusal, origin, root, &point))?);
    }

    // A longer fault has extended its own part, and all variants share one duration.
    let duration = parts.iter().map(|part| part.duration).max().flatten();
    if let Some(longest) = duration
        && parts.iter().any(|part| part.duration < duration && depends_on_duration(part))
    {
        let mut diagnostics = Diagnostics::default();
        let message = "a longer `duration` for one value would also change the other variants";
        let longest = format_duration(longest);
        let help = format!("write `duration = \"{longest}\"`, or give each fault a `for`");
        diagnostics.add(&axes[0].name.span, message).help(help);
        return Err(diagnostics.into_error(origin.file, root.file()));
    }

    let mut scenario = Scenario { duration, ..parts.remove(0) };
    for part in parts {
        scenario.variants.extend(part.variants);
        scenario.refusals.extend(part.refusals);
        for note in part.notes {
            if !scenario.notes.contains(&note) {
                scenario.notes.push(note);
            }
        }
    }

    let position = |variant: &Variant| {
        let values = scenario.matrix.iter().zip(&variant.point);
        let indexes = values.map(|(axis, (_, own))| axis.values.iter().position(|it| it == own));
        indexes.collect_vec()
    };
    scenario.variants.sort_by_cached_key(position);

    // An edit can move the faults to other lines.
    let sections = root.tables("fault", &mut Diagnostics::default());
    let lines = Lines::of(root.file());
    for variant in &mut scenario.variants {
        for (fault, section) in variant.faults.iter_mut().zip(&sections) {
            fault.line = lines.line(section.span.start);
        }
    }
    Ok(scenario)
}

/// Whether only the end of the run stops one of its faults or producers.
fn depends_on_duration(scenario: &Scenario) -> bool {
    scenario.variants.iter().any(|variant| {
        variant.faults.iter().any(|fault| fault.duration.is_none() && fault.action.lasts())
            || variant.producers().any(|(_, load, _)| load.rate.is_none())
    })
}

/// Returns the scenario with only the variants that have these values.
fn read_at(origin: Origin<'_>, text: &str, point: &Point<'_>) -> Result<Scenario, Refusal> {
    // An edit would change the axis of its key, so the matrix is away meanwhile.
    let (claim, mut document) = claim_and_body(text)?;
    let matrix = document.insert("matrix", table()).expect("the axes come from the matrix");

    let pins = point.iter().map(|(axis, value)| (axis.name.value.clone(), value.value.clone()));
    let pins = pins.collect_vec();
    let read = |mut changed: DocumentMut, _: &[Edit]| {
        changed.insert("matrix", matrix.clone());
        let text = format!("{claim}{changed}");
        let document = crate::parse_toml(origin.file, &text)?;
        let scenario = crate::read(origin, &crate::root_of(&document, &text), &pins)?;
        Ok((text.clone(), scenario))
    };

    let settings = settings_of(point);
    let settings = settings.iter().map(String::as_str).collect_vec();
    let (_, scenario) = with_settings(document, &settings, "[matrix]", read)?;
    Ok(scenario)
}

fn settings_of(point: &Point<'_>) -> Vec<String> {
    point.iter().map(|(axis, value)| format!("{}={}", axis.name.value, value.value)).collect()
}

/// Points at the user's text. A mistake that it has without the edits keeps its own place.
fn error_of(
    refusal: &Refusal,
    origin: Origin<'_>,
    root: &Section<'_>,
    point: &Point<'_>,
) -> ScenarioError {
    if let Refusal::Text(edited) = refusal
        && let Err(mut own) = crate::read(origin, root, &[])
    {
        let remains = |message: &String| edited.diagnostics.iter().any(|it| it.message == *message);
        own.diagnostics.retain(|mistake| remains(&mistake.message));
        if !own.diagnostics.is_empty() {
            return own;
        }
    }

    // If no value fails alone, the first one stands for their combination.
    let fails_alone = |pin| read_at(origin, root.file(), &[pin]).err();
    let alone = point.iter().find_map(|pin| Some((pin, fails_alone(*pin)?)));
    let (point, refusal) = match &alone {
        Some((pin, own)) if own.without_lines() == refusal.without_lines() => {
            (std::slice::from_ref(*pin), own)
        }
        _ => (point, refusal),
    };

    let mut diagnostics = Diagnostics::default();
    let message = format!("the variant {} is not possible", settings_of(point).join(","));
    diagnostics.add(&point[0].1.span, message).help(refusal.without_lines());
    diagnostics.into_error(origin.file, root.file())
}
