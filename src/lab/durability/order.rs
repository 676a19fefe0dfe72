//! Finds the cells that contradict what a reader expects: a stricter setting or a milder incident
//! that looks worse.

use faultline_report::median;

use super::{Cell, INCIDENTS, SETTINGS, incident, label};

/// Two cells in the wrong order. `safer` has the stricter setting or the milder incident, and looks
/// worse.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inversion {
    pub safer: usize,
    pub other: usize,
}

/// Explains the differences in the wrong direction that are too small for an [`Inversion`].
pub const CHANCE: &str = "Chance can give a stricter setting or a milder incident the higher \
    figure. In those cases the 95 % intervals overlap, and the median loss is at most a quarter \
    and 5 records higher.";

impl Inversion {
    pub fn all(cells: &[Cell]) -> Vec<Inversion> {
        let pairs = (0..cells.len())
            .flat_map(|safer| (0..cells.len()).map(move |other| Inversion { safer, other }));
        pairs
            .filter(|of| {
                is_safer(of.safer, of.other) && looks_worse(&cells[of.safer], &cells[of.other])
            })
            .collect()
    }

    pub fn sentence(&self) -> String {
        let [safer, other] = [self.safer, self.other]
            .map(|cell| format!("{} when {}", label(cell).join(", "), incident(cell).title));
        let unknown = "The cause is not known, so do not treat the latter as safer.";
        format!("{safer} looks worse than {other}. {}", self.cause().unwrap_or(unknown))
    }

    /// Why the order is right after all, if that is known.
    pub fn cause(&self) -> Option<&'static str> {
        let [safer, other] = [self.safer, self.other]
            .map(|cell| (incident(cell).name, SETTINGS[cell % SETTINGS.len()].name));
        (safer == ("leader-restart", "acks-0") && other == ("process-killed", "acks-0")).then_some(
            "A leader that stops cleanly still takes records while its successor takes over. \
             A kill resets the connections at once, so the producers keep their records.",
        )
    }
}

/// Whether a cell has a stricter setting than another in the same incident, or the same setting in
/// a milder incident.
fn is_safer(cell: usize, other: usize) -> bool {
    let (this, that) = (incident(cell), incident(other));
    match (cell % SETTINGS.len(), other % SETTINGS.len()) {
        (own, others) if own == others => is_milder(this.name, that.name),
        (own, others) => own > others && this.name == that.name,
    }
}

fn is_milder(mild: &str, grave: &str) -> bool {
    let milder = INCIDENTS
        .iter()
        .filter(|incident| incident.name == grave)
        .flat_map(|incident| incident.milder);
    milder.into_iter().any(|next| *next == mild || is_milder(mild, next))
}

/// A higher share or amount counts only if [`CHANCE`] does not cover it.
fn looks_worse(cell: &Cell, other: &Cell) -> bool {
    let [own, others] = [cell, other].map(|of| of.share().interval);
    let [amount, other_amount] =
        [cell, other].map(|of| median(of.runs.iter().map(|run| run.lost)).unwrap_or(0));
    own.0 > others.1 || amount > other_amount + other_amount / 4 + 5
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;
    use crate::Run;

    /// A table in which these cells lose so many records in as many of 20 runs.
    fn inversions(losing: &[(usize, u64)]) -> Vec<(usize, usize)> {
        let cell = |cell: usize| {
            let hits = losing.iter().find(|of| of.0 == cell).map_or(0, |of| of.1);
            let run = |seed| Run { seed, lost: hits * u64::from(seed < hits), ..Run::default() };
            let (incident, setting, calm, busy) = Default::default();
            Cell { incident, setting, runs: (0..20).map(run).collect(), unfinished: 0, calm, busy }
        };
        let cells: Vec<Cell> = (0..Plan::CELLS).map(cell).collect();
        Inversion::all(&cells).iter().map(|inversion| (inversion.safer, inversion.other)).collect()
    }

    #[test]
    fn a_stricter_setting_or_a_milder_incident_that_looks_worse_is_found() {
        let first_cell =
            |name| INCIDENTS.iter().position(|it| it.name == name).unwrap() * SETTINGS.len();
        let (all_dark, two_dark) = (first_cell("all-dark"), first_cell("rack-dark"));
        assert_eq!(inversions(&[(all_dark, 20), (all_dark + 1, 20), (two_dark, 3)]), []);
        assert_eq!(inversions(&[(all_dark + 1, 9)]), [(all_dark + 1, all_dark)]);
        assert_eq!(inversions(&[(two_dark, 9)]), [(two_dark, all_dark)]);
        assert_eq!(inversions(&[(two_dark, 20), (all_dark, 3)]), [(two_dark, all_dark)]);
        assert_eq!(
            inversions(&[(two_dark, 14), (all_dark, 9)]),
            [(two_dark, all_dark)],
            "by its median"
        );
        assert_eq!(inversions(&[(two_dark, 6), (all_dark, 3)]), [], "chance explains that");
    }
}
