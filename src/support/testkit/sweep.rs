//! Chooses how many cases of a sweep over seeds or scenarios a test takes.
//!
//! Every level takes the quick cases. A long suite adds a tenth of the others, chosen by a seed,
//! and the weekly workflow takes all. So each failure of a sample is also one of the full sweep.

use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// A sample has one in this many of the cases that are not quick.
const ONE_IN: u32 = 10;

/// How much of each sweep is taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sweep {
    /// `cargo test` and `.ci/run`.
    Quick,
    Sample {
        seed: u64,
    },
    Full,
}

impl Sweep {
    /// Reads the variable `FAULTLINE_LONG`.
    ///
    /// # Panics
    /// If it is set, and is neither a seed nor `all`.
    pub fn asked_for() -> Sweep {
        match std::env::var("FAULTLINE_LONG").as_deref() {
            Err(_) => Sweep::Quick,
            Ok("all") => Sweep::Full,
            Ok(seed) => {
                Sweep::Sample { seed: seed.parse().expect("FAULTLINE_LONG is a seed, or `all`") }
            }
        }
    }

    fn choose<T>(
        self,
        all: impl IntoIterator<Item = T>,
        is_quick: impl Fn(usize) -> bool,
    ) -> Vec<T> {
        let mut chosen = Vec::new();
        for (index, case) in all.into_iter().enumerate() {
            if is_quick(index) || self.adds(index) {
                chosen.push(case);
            }
        }
        chosen
    }

    /// Whether it takes the case at this index, although that is not a quick one.
    fn adds(self, index: usize) -> bool {
        match self {
            Sweep::Quick => false,
            // A fixed step could miss a whole kind of case, such as those with odd seeds.
            Sweep::Sample { seed } => {
                let mut hasher = DefaultHasher::new();
                (seed, index).hash(&mut hasher);
                hasher.finish().is_multiple_of(ONE_IN.into())
            }
            Sweep::Full => true,
        }
    }
}

/// Writes the value of `FAULTLINE_LONG` that asks for it.
impl fmt::Display for Sweep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sweep::Quick => Ok(()),
            Sweep::Sample { seed } => write!(f, "{seed}"),
            Sweep::Full => f.write_str("all"),
        }
    }
}

/// Returns the cases to test, in their order. The first `quick` are always among them.
pub fn sample<T>(quick: usize, all: impl IntoIterator<Item = T>) -> Vec<T> {
    Sweep::asked_for().choose(all, |index| index < quick)
}

/// Returns the cases to test, in their order. Every `step`th is always among them.
pub fn spread_sample<T>(step: usize, all: impl IntoIterator<Item = T>) -> Vec<T> {
    Sweep::asked_for().choose(all, |index| index.is_multiple_of(step))
}

/// Returns the number of cases for a test that draws them in one series, such as a property.
pub fn sample_size(quick: u32, all: u32) -> u32 {
    match Sweep::asked_for() {
        Sweep::Quick => quick,
        Sweep::Sample { .. } => quick + (all - quick) / ONE_IN,
        Sweep::Full => all,
    }
}

/// Chooses a parameter that is no number of cases, such as the depth of a search.
pub fn sweep<T>(quick: T, long: T) -> T {
    if is_long() { long } else { quick }
}

/// Whether a long suite runs the test.
pub fn is_long() -> bool {
    Sweep::asked_for() != Sweep::Quick
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn chosen(sweep: Sweep) -> Vec<u32> {
        sweep.choose(0..1_000, |index| index < 3)
    }

    #[test]
    fn a_sample_has_the_quick_cases_and_about_a_tenth_of_the_others() {
        assert_eq!(chosen(Sweep::Quick), [0, 1, 2]);
        assert_eq!(chosen(Sweep::Full).len(), 1_000);

        let sample = chosen(Sweep::Sample { seed: 7 });
        assert_eq!(sample[..3], [0, 1, 2]);
        assert!((70..140).contains(&sample.len()), "{}", sample.len());
    }

    #[test]
    fn many_samples_cover_the_sweep_together() {
        let samples = (1..=100).flat_map(|seed| chosen(Sweep::Sample { seed }));
        assert_eq!(BTreeSet::from_iter(samples).len(), 1_000);
    }
}
