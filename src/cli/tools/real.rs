//! The option `--on` of `faultline run` and `faultline fuzz`.

use clap::{Args, ValueEnum};

/// The options that select the real side.
#[derive(Args, Debug)]
pub struct RealArgs {
    /// Also play each scenario on Kafka's own code, and compare it with the model. A seed repeats
    /// such a run exactly. It takes about half a minute of one processor.
    #[arg(long, value_enum, value_name = "WHAT")]
    pub on: Option<On>,
    /// With --on kafka: the release to run on, from 4.0 to 4.4 [default: 4.4]
    #[arg(long, value_name = "RELEASE", requires = "on")]
    #[arg(value_parser = ["4.0", "4.1", "4.2", "4.3", "4.4"], hide_possible_values = true)]
    pub kafka: Option<String>,
    /// With --on kafka: the workloads use Kafka's own Java client there, so the simulated client is
    /// compared too.
    #[arg(long, requires = "on")]
    pub java_client: bool,
}

/// The software that a scenario runs on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum On {
    /// Apache Kafka, from $KAFKA_HOME, or else installed from Maven Central into
    /// ~/.cache/kafka-reference.
    Kafka,
}
