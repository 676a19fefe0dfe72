//! A chart with a column for each setting and a row for each incident. It shows what each setting risks and costs.

use std::ops::Range;

use plotters::style::RGBColor;

use super::sheet::{Axis, BOLD, LEFT, Mark, RIGHT, SMALL, Sheet};
use super::{BLUE, INK, LINE, PAPER, Picture, SKY, VERMILION, YELLOW, counted, duration, tint};
use crate::Share;

/// The width of the names of the incidents.
const NAMES: i32 = 160;
const TILE: i32 = 74;
const PADDING: i32 = 8;

pub struct Grid {
    pub title: String,
    pub subtitle: String,
    /// The lines of each column's heading.
    pub settings: Vec<Vec<String>>,
    /// The median and the 99th percentile of each setting's latency without a fault, in microseconds.
    pub latencies: Vec<Option<[u64; 2]>>,
    pub rows: Vec<GridRow>,
    /// Sentences below the legend.
    pub notes: Vec<String>,
}

pub struct GridRow {
    pub incident: String,
    pub tiles: Vec<Tile>,
}

/// One incident under one setting.
pub struct Tile {
    /// The runs in which records are gone.
    pub share: Share,
    pub most_gone: u64,
    pub finding: Finding,
    /// The shares under other timings, from 0 to 1, where they differ.
    pub other_timings: Vec<f64>,
    /// The median time without writes. `None` if the producers do not wait for acknowledgements.
    pub pause_us: Option<u64>,
}

/// The result of a search for a loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Finding {
    NotSearched,
    CanLose,
    /// None of so many schedules lost a record.
    NoLoss(u32),
}

impl Grid {
    pub fn draw(&self) -> Picture {
        let mut sheet = Sheet::new(&self.title, &self.subtitle);
        let lines = self.settings.iter().map(Vec::len).max().unwrap_or(0) as i32;
        for (column, heading) in self.settings.iter().enumerate() {
            for (line, number) in heading.iter().zip(0..) {
                let (x, font) = (self.inside(column), if number == 0 { BOLD } else { SMALL.colored(INK) });
                sheet.text((x.start, sheet.y + 8 + 16 * number), &font.cut(line, x.end - x.start + PADDING), font);
            }
        }
        sheet.y += 16 * lines + 6;
        self.draw_latencies(&mut sheet);
        for row in &self.rows {
            let height = BOLD.lines(&row.incident, NAMES - 12).len() as i32 * BOLD.leading();
            sheet.block((LEFT, sheet.y + (TILE - height) / 2), NAMES - 12, &row.incident, BOLD);
            for (column, tile) in row.tiles.iter().enumerate() {
                tile.draw(&sheet, self.inside(column));
            }
            sheet.y += TILE + 4;
        }
        sheet.y += 4;
        let tiles = || self.rows.iter().flat_map(|row| &row.tiles);
        let mut legend = vec![
            (Mark::Box(VERMILION), "share of runs with records gone, from 0 to 100 %"),
            (Mark::Line(INK, 1), "its 95 % interval"),
        ];
        if tiles().any(|tile| !tile.other_timings.is_empty()) {
            legend.push((Mark::Ring(INK), "the share under other timings"));
        }
        if tiles().any(|tile| tile.share.hits == 0 && tile.finding == Finding::CanLose) {
            legend.push((Mark::Box(tint(YELLOW, 45)), "lost only in the search"));
        }
        sheet.legend(&legend);
        sheet.paragraph(&self.notes.join(" "), SMALL);
        sheet.finish()
    }

    /// The room for the contents of a column.
    fn inside(&self, column: usize) -> Range<i32> {
        let step = (RIGHT + 4 - LEFT - NAMES) / self.settings.len() as i32;
        let left = LEFT + NAMES + step * column as i32;
        left + PADDING..left + step - 4 - PADDING
    }

    fn draw_latencies(&self, sheet: &mut Sheet) {
        const HEIGHT: i32 = 58;
        let top = sheet.y;
        sheet.block((LEFT, top + 12), NAMES - 12, "Latency on an ordinary day", BOLD);
        let most = self.latencies.iter().flatten().map(|times| times[1]).max().unwrap_or(0).max(1);
        for (column, times) in self.latencies.iter().enumerate() {
            let x = self.inside(column);
            sheet.fill(x.start - PADDING..x.end + PADDING, top..top + HEIGHT, tint(LINE, 35));
            let Some([p50, p99]) = *times else {
                sheet.block(
                    (x.start, top + 6),
                    x.end - x.start,
                    "The producer waits for nothing, and learns of no loss",
                    SMALL,
                );
                continue;
            };
            let plot = sheet.plot(x.clone(), top + 25..top + 34, Axis::bare(0.0, most as f64), Axis::bare(0.0, 1.0));
            plot.fill(0.0..p99 as f64, 0.0..1.0, SKY);
            plot.fill(0.0..p50 as f64, 0.0..1.0, BLUE);
            sheet.text((x.start, top + 14), &format!("median {}", duration(p50)), BOLD.colored(BLUE));
            sheet.text((x.start, top + 45), &format!("p99 {}", duration(p99)), SMALL.colored(INK));
        }
        sheet.y += HEIGHT + 4;
    }
}

impl Tile {
    fn draw(&self, sheet: &Sheet, x: Range<i32>) {
        const DARK_RED: RGBColor = RGBColor(0xA3, 0x3B, 0x00);
        let Share { runs, hits, interval } = self.share;
        let (background, font, verdict, amount) = match (hits, self.finding) {
            _ if runs == 0 => (PAPER, SMALL, "not tried".to_owned(), String::new()),
            (1.., _) => {
                let amount = format!("up to {}", counted(self.most_gone, "record"));
                (tint(VERMILION, 16), BOLD.colored(DARK_RED), format!("Lost in {hits} of {runs} runs"), amount)
            }
            (0, Finding::CanLose) => {
                (tint(YELLOW, 45), BOLD, "Can lose".to_owned(), format!("but in none of {runs} runs"))
            }
            (0, Finding::NoLoss(schedules)) => (
                tint(SKY, 16),
                BOLD.colored(BLUE),
                "No loss found".to_owned(),
                format!("{runs} runs, {schedules} schedules"),
            ),
            (0, Finding::NotSearched) => {
                (tint(SKY, 16), BOLD.colored(BLUE), "No loss".to_owned(), format!("in {runs} runs"))
            }
        };
        let top = sheet.y;
        sheet.fill(x.start - PADDING..x.end + PADDING, top..top + TILE, background);
        sheet.text((x.start, top + 14), &verdict, font);
        if runs == 0 {
            return;
        }
        let plot = sheet.plot(x.clone(), top + 25..top + 34, Axis::bare(0.0, 1.0), Axis::bare(0.0, 1.0));
        plot.fill(0.0..1.0, 0.0..1.0, PAPER);
        if hits > 0 {
            plot.fill(0.0..hits as f64 / runs as f64, 0.0..1.0, VERMILION);
        }
        plot.line([(interval.0, 0.5), (interval.1, 0.5)], INK, 1);
        for share in self.other_timings.iter().copied() {
            sheet.mark(plot.pixel(share, 0.5), Mark::Ring(INK));
        }
        let pause = match self.pause_us {
            None => String::new(),
            Some(0) => "no pause above 1 s".to_owned(),
            Some(pause) => format!("no writes for {}", duration(pause)),
        };
        for (text, y) in [(amount, top + 46), (pause, top + 62)] {
            let font = SMALL.colored(INK);
            sheet.text((x.start, y), &font.cut(&text, x.end - x.start + PADDING), font);
        }
    }
}
