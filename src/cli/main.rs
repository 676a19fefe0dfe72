//! The program `faultline`. It has the testbed, and hands everything else to `faultline-tools`.

use std::process::ExitCode;

fn main() -> ExitCode {
    faultline_cli::main(faultline_cli::execute)
}
