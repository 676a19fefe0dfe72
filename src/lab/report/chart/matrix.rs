//! A chart with a coloured word, or a few lines, in each cell.

use super::sheet::{BOLD, Font, LEFT, Mark, RIGHT, SMALL, Sheet};
use super::{BLUE, INK, ORANGE, Picture, SKY, VERMILION, tint};

/// The most room for the labels of the rows.
const LABELS: i32 = 210;
const ROW: i32 = 40;

/// The severity of a cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    Good,
    Warning,
    Bad,
}

/// The severity of a cell, and the findings that stand in place of its word. Each finding has a
/// remark below it.
pub type Cell = (Level, Vec<[String; 2]>);

pub struct Matrix {
    pub title: String,
    pub subtitle: String,
    pub columns: Vec<String>,
    /// Each row has a name and a detail, which wrap, and a cell for each column. A cell may be
    /// blank.
    pub rows: Vec<([String; 2], Vec<Option<Cell>>)>,
    /// The word in a cell and its meaning, for each level in order.
    pub levels: [(&'static str, &'static str); 3],
}

impl Matrix {
    pub fn draw(&self) -> Picture {
        const COLORS: [plotters::style::RGBColor; 3] =
            [tint(SKY, 22), tint(ORANGE, 45), tint(VERMILION, 55)];
        let mut sheet = Sheet::new(&self.title, &self.subtitle);
        let has_findings =
            self.rows.iter().flat_map(|row| row.1.iter().flatten()).any(|cell| !cell.1.is_empty());
        let labels = if has_findings { LABELS * 2 / 3 } else { LABELS };
        let step = (RIGHT - LEFT - labels) / self.columns.len().max(1) as i32;
        let left = |column: usize| LEFT + labels + step * column as i32;
        let font = SMALL.colored(INK);
        for (column, heading) in self.columns.iter().enumerate() {
            sheet.block((left(column) + 4, sheet.y), step - 6, heading, font);
        }
        let lines = self
            .columns
            .iter()
            .map(|heading| font.lines(heading, step - 6).len())
            .max()
            .unwrap_or(0);
        sheet.y += lines as i32 * font.leading() + 6;
        for ([name, detail], cells) in &self.rows {
            let label = |text: &str, font: Font| {
                font.lines(text, labels - 8).into_iter().map(move |line| (line, font))
            };
            let mut below = 11;
            for (line, font) in label(name, BOLD).chain(label(detail, SMALL)) {
                sheet.text((LEFT, sheet.y + below), &line, font);
                below += 16;
            }
            let wrapped = |[finding, remark]: &[String; 2]| {
                // A setting that is too long for a line breaks at its value.
                let remark = if font.width(remark) > step - 12 {
                    remark.replace('=', " = ")
                } else {
                    remark.clone()
                };
                let lines = |text: &str, font: Font| {
                    font.lines(text, step - 12).into_iter().map(move |line| (line, font))
                };
                Vec::from_iter(lines(finding, font.bold()).chain(lines(&remark, font)))
            };
            let lines = |cell: &Cell| Vec::from_iter(cell.1.iter().flat_map(wrapped));
            let most = cells.iter().flatten().map(|cell| lines(cell).len()).max().unwrap_or(0);
            let height = ROW.max(below - 3).max(most as i32 * font.leading() + 11);
            for (column, cell) in
                cells.iter().enumerate().filter_map(|(column, cell)| Some((column, cell.as_ref()?)))
            {
                let (x, level) = (left(column), cell.0 as usize);
                sheet.fill(x..x + step - 3, sheet.y..sheet.y + height - 3, COLORS[level]);
                for ((line, font), number) in lines(cell).into_iter().zip(0..) {
                    sheet.text((x + 6, sheet.y + 12 + number * font.leading()), &line, font);
                }
                if cell.1.is_empty() {
                    let font = if cell.0 == Level::Good { SMALL.colored(BLUE) } else { BOLD };
                    sheet.text((x + 6, sheet.y + height / 2 - 2), self.levels[level].0, font);
                }
            }
            sheet.y += height;
        }
        sheet.y += 8;
        sheet.legend(&[0, 1, 2].map(|level| (Mark::Box(COLORS[level]), self.levels[level].1)));
        sheet.finish()
    }
}
