//! A staircase with a row for each setting, and a column for each number of failures. It fits a
//! phone.

use plotters::style::RGBColor;
use serde_json::json;

use super::sheet::{BOLD, LEFT, PLAIN, SMALL, Sheet};
use super::{LINE, Picture, SKY, VERMILION, duration, tint};
use crate::Language;

const WIDTH: i32 = 440;
/// The room for the names of the settings.
const LABELS: i32 = 176;
const ROW: i32 = 50;
const GAP: i32 = 3;

pub struct Ladder {
    pub language: Language,
    /// The number of columns.
    pub failures: usize,
    pub rungs: Vec<Rung>,
    pub notes: Vec<String>,
}

/// One setting.
pub struct Rung {
    pub setting: String,
    /// The failures with which a complete search has lost nothing.
    pub survived: usize,
    /// The failures of the smallest loss that was found.
    pub loses: Option<usize>,
    /// The median latency without a fault. `None` if the producer does not wait.
    pub latency_us: Option<u64>,
    /// The page that shows the loss.
    pub link: Option<String>,
}

impl Ladder {
    pub fn draw(&self) -> Picture {
        let say = |message: &str| self.language.say(message, json!({}));
        let mut sheet = Sheet::with_width(WIDTH, &say("durability-title"), "");
        let step = (WIDTH - 2 * LEFT - LABELS) / self.failures as i32;
        let left = |failures: usize| LEFT + LABELS + GAP + (failures as i32 - 1) * step;
        let middle = |failures: usize| left(failures) + (step - GAP) / 2;
        sheet.text((LEFT, sheet.y + 4), &say("durability-latency"), SMALL.sized(14));
        for failures in 1..=self.failures {
            let heading = self.language.say("durability-failures", json!({ "count": failures }));
            sheet.text((middle(failures), sheet.y + 4), &heading, PLAIN.sized(14).centered());
        }
        sheet.y += 18;
        for rung in &self.rungs {
            let (top, bottom) = (sheet.y, sheet.y + ROW - GAP);
            sheet.text((LEFT, top + 15), &rung.setting, BOLD.sized(15));
            let latency = rung.latency_us.map_or_else(|| say("durability-no-wait"), duration);
            sheet.text((LEFT, top + 34), &latency, SMALL.sized(14));
            for failures in 1..=self.failures {
                let (color, message) = rung.cell(failures);
                sheet.fill(left(failures)..left(failures + 1) - GAP, top..bottom, color);
                sheet.text(
                    (middle(failures), (top + bottom) / 2),
                    &say(message),
                    BOLD.sized(14).centered(),
                );
            }
            sheet.links.extend(rung.link.clone().map(|link| (top..bottom, link)));
            sheet.y += ROW;
        }
        sheet.y += 8;
        for note in &self.notes {
            sheet.paragraph(note, SMALL.sized(13));
        }
        sheet.finish()
    }
}

impl Rung {
    /// A sample of the schedules can show a loss, but not its absence.
    fn cell(&self, failures: usize) -> (RGBColor, &'static str) {
        if self.loses.is_some_and(|fewest| fewest <= failures) {
            (tint(VERMILION, 65), "durability-loses")
        } else if failures <= self.survived {
            (tint(SKY, 40), "durability-keeps")
        } else {
            (LINE, "durability-unknown")
        }
    }
}
