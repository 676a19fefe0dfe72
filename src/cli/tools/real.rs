//! The option `--on` of `faultline run` and `faultline fuzz`.

use clap::Args;

const SOFTWARE: [&str; 6] =
    ["kafka", "kafka-4.0", "kafka-4.1", "kafka-4.2", "kafka-4.3", "kafka-4.4"];

/// The options that select the real side.
#[derive(Args, Clone, Debug)]
pub struct RealArgs {
    /// Play each scenario on Kafka's own code. `run` checks Kafka's run, with the model's range
    /// beside it, and `fuzz` searches Kafka for bugs. A seed repeats such a run exactly. A short
    /// one takes about half a minute of one processor, and six brokers take about three. Keep the
    /// rate at some dozen records a second, because thousands can take hours. Kafka comes from
    /// $KAFKA_HOME, or else is installed from Maven Central into ~/.cache/kafka-reference. The
    /// default release is 4.4.
    #[arg(long, value_name = "KAFKA", value_parser = SOFTWARE)]
    pub on: Option<String>,
    /// With --on: the workloads use Kafka's own Java client there, in place of the simulated one.
    #[arg(long, requires = "on")]
    pub java_client: bool,
}

impl RealArgs {
    /// The release that `--on` names, such as `4.1`.
    pub fn release(&self) -> Option<&str> {
        self.on.as_deref()?.strip_prefix("kafka-")
    }
}
