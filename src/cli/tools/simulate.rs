//! The arguments of `faultline simulate`, a hidden command for the tests of the tracer.

use clap::Args;

/// Run any command and its children on simulated time.
///
/// Threads run one at a time, in the order that the seed decides, and waiting takes no real time.
/// The processes can connect to each other on localhost, and to nothing else. This needs Linux on
/// x86-64. It is not a sandbox.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline simulate -- sh -c 'sleep 600; date'
  faultline simulate --seed 7 -- pytest

Exit codes:
  0  the command succeeded
  1  the command failed
  2  wrong usage, or the command cannot start here
  3  the command hangs, or uses something that is not simulated")]
pub struct SimulateArgs {
    /// Decides the order of threads, and all random bytes.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// End the command after this many simulated seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    pub limit: u32,
    /// Keep the command's changes to this directory and to /tmp. They may change the next run.
    #[arg(long)]
    pub keep_files: bool,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}
