//! Charts, diagrams and pages.

mod chinese;
mod clients;
mod load;
mod map;
mod sequence;
mod series;
