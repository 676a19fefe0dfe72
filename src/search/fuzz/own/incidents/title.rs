//! The names of the incidents.

use faultline_scenario::FaultKind;
use faultline_statement::words::Language;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Something that happens to clusters. The order is that of the table, with the everyday ones
/// first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[derive(strum::EnumIter, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Incident {
    /// The file as it is written, whatever `[tolerate]` says.
    OwnFaults,
    NoFault,
    RollingRestart,
    /// The members of a group stop and return in turn.
    Deployment,
    /// The links between a leader and the other brokers are slow, and it stays in the ISR.
    SlowBroker,
    /// The leader has records that its followers lack.
    LeaderCrash,
    LostResponse,
    /// All that the budget allows falls silent for a long time.
    Outage,
    /// The same servers freeze, so they accept connections and never respond.
    FrozenServers,
    /// A rack is isolated or freezes, and a client in it outlives that with work in hand.
    StrandedClient,
    LostDisks,
    Coordinator,
    Controller,
    ClientCrash,
    ClientFreeze,
    /// A producer is cut off while it waits for an acknowledgement.
    ClientCut,
    /// Some servers are cut off from all other servers, and clients still reach them.
    SplitNetwork,
    /// Some brokers are cut off from the other brokers until they are alone in the ISR, and fail.
    CutThenFailure,
    /// Some followers crash, and the replicas that are left in the ISR fail later.
    ShrunkenIsr,
    /// All replicas of a partition lose power together.
    AllReplicas,
}

/// The servers that fail together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unit {
    pub racks: usize,
    /// Without racks, these are a leader and its followers. Otherwise they are in other racks.
    pub brokers: usize,
}

/// An incident as it happens to one cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Title {
    pub name: Incident,
    pub(super) unit: Unit,
    /// The kind of fault that was chosen among the tolerated ones, if the incident has that choice.
    pub(super) struck_by: Option<FaultKind>,
}

impl Incident {
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Title {
    /// A clause such as "a rack loses power".
    pub fn say(&self, language: Language) -> String {
        let Unit { racks, brokers } = self.unit;
        let subjects = match self.name {
            Incident::ShrunkenIsr => 1,
            Incident::Controller => 1 + brokers,
            _ => racks + brokers,
        };
        let fields = json!({
            "incident": self.name,
            "racks": racks,
            "brokers": brokers,
            "is_plural": subjects > 1,
            "struck_by": self.struck_by,
        });
        language.say("incident-title", fields)
    }
}
