//! What the producer of a lost record was promised, and the settings under which the decisive event could not have cost
//! the record. Whether the loss is a bug is for the judge.

use faultline_protocol::observe::{LogStartReason, TruncationReason};
use faultline_protocol::{BrokerId, Offset};

use super::life::{Fate, Life, Loss, LostCopy, Snapshot, Turn};
use super::prose::{brokers, machines};
use super::settings::TopicSettings;
use super::{Remedy, Setting};

/// What was promised to the producer of a record.
pub struct Promise<'a> {
    /// As configured: `0`, `1`, `all`.
    pub acks: &'a str,
    pub topic: &'a TopicSettings,
    /// The acknowledgement reached the producer.
    pub is_acknowledged: bool,
}

fn remedy(settings: &[(&'static str, &str)], why: &str) -> Remedy {
    let settings = settings.iter().map(|(key, value)| Setting { key, value: (*value).to_owned() }).collect();
    Remedy { settings, why: why.to_owned() }
}

const ACKS: (&str, &str) = ("acks", "all");
const FLUSH: (&str, &str) = ("flush.messages", "1");
const CLEAN: (&str, &str) = ("unclean.leader.election.enable", "false");
const TWO_IN_SYNC: (&str, &str) = ("min.insync.replicas", "2");

const NOT_YET_ACKNOWLEDGED: &str = "the leader would have acknowledged it only once every in-sync replica had it";
const ONE_KEPT_POWER: &str = "every in-sync replica would have had it, and one of them kept its power";

/// Settings that would have kept the record that `life` follows, if there are any.
pub fn remedies(life: &Life, promise: &Promise<'_>) -> Vec<Remedy> {
    let mut remedies = against_decision(life, promise);
    // A copy on a disk is of no use if a replica that never had the record is elected.
    let is_passed_over = life.turns.iter().any(|(_, turn)| {
        matches!(turn, Turn::Elected(election) if election.unclean && !election.holds && !election.held_once)
    });
    for remedy in remedies.iter_mut().filter(|remedy| is_passed_over && sets(remedy, FLUSH)) {
        remedy.settings.push(Setting { key: CLEAN.0, value: CLEAN.1.to_owned() });
        remedy.why += ", and the partition would have waited for that copy";
    }
    remedies
}

fn sets(remedy: &Remedy, (key, value): (&str, &str)) -> bool {
    remedy.settings.iter().any(|setting| setting.key == key && setting.value == value)
}

/// Whether `acks=all` is a part of the remedy.
pub fn waits_for_all(remedy: &Remedy) -> bool {
    sets(remedy, ACKS)
}

/// Settings under which the decisive event would not have cost the record.
fn against_decision(life: &Life, promise: &Promise<'_>) -> Vec<Remedy> {
    let unless_all = |why: &str| if promise.waits_for_all() { Vec::new() } else { vec![remedy(&[ACKS], why)] };
    match &life.fate {
        Fate::Kept | Fate::TopicDeleted { .. } => Vec::new(),
        Fate::AppendedByDeposedLeader { .. } if life.committed().is_some() => Vec::new(),
        Fate::AppendedByDeposedLeader { .. } => unless_all(
            "a deposed leader cannot advance its high watermark, so the producer would have sent the record to the new leader",
        ),
        Fate::Election(election) if election.unclean => {
            let before = &election.before;
            let waits = "the partition would have waited for a member of the ISR, which held the record";
            if promise.waits_for_all() || before.isr.iter().all(|id| before.holders.contains(id)) {
                return vec![remedy(&[CLEAN], waits)];
            }
            vec![remedy(&[ACKS, CLEAN], "only members of the ISR could have been elected, and each would have had it")]
        }
        Fate::Election(election) => match lost_by(life, election.leader) {
            Some(LostCopy { was_flushed: true, .. }) => untrue_disk(life, promise),
            Some(copy @ LostCopy { loss: Loss::Power { .. }, .. }) => {
                let leader = election.leader;
                let kept =
                    remedy(&[FLUSH], &format!("broker-{leader} would have had the record on its disk, and kept it"));
                heir(life, copy, promise).into_iter().chain([kept]).collect()
            }
            Some(_) | None => unless_all(NOT_YET_ACKNOWLEDGED),
        },
        Fate::CopyLost(copy) => match &copy.loss {
            Loss::Power { .. } if copy.was_flushed => untrue_disk(life, promise),
            Loss::Power { .. } => page_cache(life, copy, promise),
            Loss::Deleted { reason: LogStartReason::RetentionTime, .. } => {
                vec![remedy(&[("retention.ms", "-1")], "no segment is deleted for its age")]
            }
            Loss::Deleted { reason: LogStartReason::RetentionSize, .. } => {
                vec![remedy(&[("retention.bytes", "-1")], "no segment is deleted for the log's size")]
            }
            Loss::Compacted => {
                vec![remedy(&[("cleanup.policy", "delete")], "records are then deleted by age and size only")]
            }
            Loss::Truncated { .. } => unless_all(NOT_YET_ACKNOWLEDGED),
            Loss::Replaced { .. } if promise.topic.replication_factor == 1 => {
                vec![remedy(&[("replication.factor", "3")], "other brokers would have had copies on their own disks")]
            }
            Loss::Deleted { .. } | Loss::Replaced { .. } | Loss::Recovery { .. } => Vec::new(),
        },
    }
}

/// For a record that was sent with acks=0 and never arrived.
pub fn with_acks() -> Remedy {
    remedy(&[ACKS], "the producer would have got no acknowledgement, and sent the record again")
}

fn lost_by(life: &Life, broker: BrokerId) -> Option<&LostCopy> {
    life.losses().filter(|copy| copy.broker == broker).last()
}

/// What was true when the producer got its response, or when the leader appended it if it never was.
fn told(life: &Life) -> &Snapshot {
    life.acknowledged().map_or(&life.appended, |(_, now)| now)
}

impl Promise<'_> {
    fn waits_for_all(&self) -> bool {
        self.acks == "all"
    }

    fn min_insync_replicas(&self) -> usize {
        self.topic.min_insync_replicas.min(self.topic.replication_factor).max(1) as usize
    }

    /// Who had the record when it was acknowledged, and why that was enough.
    pub fn facts(&self, life: &Life) -> Option<String> {
        if matches!(life.fate, Fate::TopicDeleted { .. }) {
            return None;
        }
        let now = told(life);
        let isr = brokers(&now.isr);
        match self.acks {
            "1" if self.is_acknowledged => {
                let in_sync = now.holders.iter().filter(|id| now.isr.contains(id)).count();
                let replicas = now.isr.len();
                Some(format!("When the leader acknowledged it, {in_sync} of {replicas} in-sync replicas had it."))
            }
            "all" if self.is_acknowledged && now.isr.len() == 1 => Some(format!(
                "acks=all waits only for replicas that are in sync. Only {} was, and min.insync.replicas={} allows that.",
                machines(&now.isr),
                self.topic.min_insync_replicas
            )),
            "all" if self.is_acknowledged => Some(format!("When the leader acknowledged it, the ISR was {isr}.")),
            _ => None,
        }
    }
}

/// A disk lost what it had reported as durable. No setting of Kafka makes a disk tell the truth.
fn untrue_disk(life: &Life, promise: &Promise<'_>) -> Vec<Remedy> {
    let is_kept = told(life).isr.iter().any(|id| !life.power_lost.contains(id));
    if is_kept && !promise.waits_for_all() { vec![remedy(&[ACKS], ONE_KEPT_POWER)] } else { Vec::new() }
}

/// Every copy was in a page cache whose machine lost power.
fn page_cache(life: &Life, lost: &LostCopy, promise: &Promise<'_>) -> Vec<Remedy> {
    let now = told(life);
    if let Some(heir) = heir(life, lost, promise) {
        return vec![heir];
    }
    let on_every_disk = "every in-sync replica has the record on its disk before it is acknowledged";
    // Whom acks=all would have waited for: the ISR when the high watermark passed the record.
    let isr_then = if promise.waits_for_all() { Some(&now.isr) } else { life.committed().map(|then| &then.isr) };
    let refused = "the write would have been rejected (NOT_ENOUGH_REPLICAS) until a second replica was in sync. Set it on the \
                   topic, or for all topics with kafka-configs --entity-type brokers --entity-default";
    let one_copy = "the only in-sync replica would have had it on its disk";
    let could_refuse = promise.min_insync_replicas() == 1 && promise.topic.replication_factor > 1;
    match (promise.waits_for_all(), isr_then.map(Vec::len)) {
        (true, Some(1)) if could_refuse => vec![remedy(&[TWO_IN_SYNC], refused), remedy(&[FLUSH], one_copy)],
        (false, Some(1)) if could_refuse => vec![remedy(&[ACKS, TWO_IN_SYNC], refused), remedy(&[FLUSH], one_copy)],
        (_, Some(1)) => vec![remedy(&[FLUSH], one_copy)],
        (true, Some(_) | None) => vec![remedy(&[FLUSH], on_every_disk)],
        (false, Some(_)) => vec![remedy(&[ACKS, FLUSH], on_every_disk)],
        (false, None) if now.isr.len() < promise.min_insync_replicas() => vec![remedy(&[ACKS], refused)],
        (false, None) if now.isr.iter().any(|id| !life.power_lost.contains(id)) => {
            vec![remedy(&[ACKS], ONE_KEPT_POWER)]
        }
        (false, None) => vec![remedy(&[ACKS, FLUSH], on_every_disk)],
    }
}

/// With `min.insync.replicas=2`, a replica that held the record would have stayed eligible to lead (KIP-966): the one that left the
/// ISR when only the broker that then lost power remained.
fn heir(life: &Life, lost: &LostCopy, promise: &Promise<'_>) -> Option<Remedy> {
    let has_one = promise.min_insync_replicas() == 1 && promise.topic.eligible_leader_replicas_version > 0;
    let left_alone = life.turns.iter().rev().find_map(|(_, turn)| match turn {
        Turn::IsrChanged { isr, from } if *isr == [lost.broker] => Some(from),
        _ => None,
    });
    let heirs = left_alone.filter(|_| has_one && promise.waits_for_all() && lost.after.isr == [lost.broker])?;
    let heir = heirs.iter().find(|id| **id != lost.broker && lost.after.holders.contains(id))?;
    Some(remedy(&[TWO_IN_SYNC], &format!("broker-{heir} would have stayed eligible to lead, and it had the record")))
}

/// The rule that was broken when the record went as it did, if that is a bug.
pub fn rule(life: &Life) -> String {
    let truncated_to = |broker: BrokerId| {
        life.losses().find_map(|copy| match &copy.loss {
            Loss::Truncated { reason: TruncationReason::HighWatermark, to, .. } if copy.broker == broker => Some(*to),
            _ => None,
        })
    };
    let by_own_watermark = |to: Offset| {
        format!(
            "since KIP-101 a follower truncates its log where the leader's epochs diverge, not to its own high watermark \
             ({to})"
        )
    };
    match &life.fate {
        _ if life.committed().is_none() && matches!(life.acknowledged(), Some((-1, _))) => {
            "with acks=all, a leader acknowledges only records that every in-sync replica has".to_owned()
        }
        Fate::AppendedByDeposedLeader { .. } => {
            "a deposed leader cannot commit a record that the ISR does not fetch (leader completeness)".to_owned()
        }
        Fate::Election(election) if let Some(to) = truncated_to(election.leader) => by_own_watermark(to),
        Fate::Election(election) => format!(
            "every replica that may lead ({}) has to hold a committed record, and broker-{} did not (leader completeness)",
            election.before.electorate(),
            election.leader
        ),
        Fate::CopyLost(LostCopy {
            loss: Loss::Truncated { reason: TruncationReason::HighWatermark, to, .. }, ..
        }) => by_own_watermark(*to),
        Fate::CopyLost(LostCopy { loss: Loss::Truncated { to, leader, .. }, .. }) => {
            format!(
                "a follower of broker-{leader} must not truncate committed records, and it truncated to {to} (log matching)"
            )
        }
        Fate::CopyLost(LostCopy { loss: Loss::Deleted { .. }, .. }) => {
            "retention deletes only what is older than retention.ms or beyond retention.bytes".to_owned()
        }
        Fate::CopyLost(LostCopy { loss: Loss::Compacted, .. }) => {
            "compaction keeps the latest record of every key".to_owned()
        }
        Fate::CopyLost(_) => "a committed record stays as long as one in-sync replica keeps its disk".to_owned(),
        Fate::Kept => "a consumer gets every committed record".to_owned(),
        Fate::TopicDeleted { .. } => "a record stays as long as its topic exists".to_owned(),
    }
}
