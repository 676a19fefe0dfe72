//! Tests of the tools. They start `faultline`, which hands over to `faultline-tools`, so build both
//! first.

mod agreement;
mod assess;
mod commands;
mod consent;
mod folders;
mod hand_over;
mod on_kafka;
mod released;
mod secrets;
mod serve;
mod text;

/// The program `faultline`. Cargo names only the programs of the package under test, and this one
/// lies beside them.
const FAULTLINE: &str = {
    let tools = env!("CARGO_BIN_EXE_faultline-tools");
    tools.split_at(tools.len() - "-tools".len()).0
};
