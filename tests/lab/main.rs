//! Tests of the whole laboratory, through its crates. They are one program, because each program
//! has to be linked.

mod budget;
mod calm;
mod cost;
mod experiments;
mod explanations;
mod explore;
mod faults;
mod features;
mod figures;
mod fixes;
mod fuzz;
mod gate;
mod harmless_faults;
mod homework;
mod known_answers;
mod large_runs;
mod layers;
mod lessons;
mod library;
mod load;
mod map;
mod members;
mod mirror;
mod operators;
mod own_scenarios;
mod questions;
mod regressions;
mod restarts;
mod scenario_errors;
mod schema;
mod sequence;
mod starts;
mod strategies;
mod style;
