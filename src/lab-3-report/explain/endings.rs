//! Findings that come from how a transaction ended: a marker that is missing, a batch behind the marker, a commit that
//! nobody asked for or that should have been rejected.

use std::collections::BTreeMap;
use std::ops::Range;

use faultline_judge::Violation;
use faultline_judge::check::Anomaly;
use faultline_judge::{Rule, Ruling};
use faultline_protocol::observe::{LogEvent, Observation, ReplicaEvent};
use faultline_protocol::{Offset, TopicPartition};
use faultline_scenario::{Action, Messages};
use faultline_trace::TraceKind;
use faultline_world::sim::Direction;

use super::loss::{NamedRecord, Ranked};
use super::transactions::Transaction;
use super::{Explanation, Facts, ruled};

/// The part that a transaction has in a finding.
pub(super) struct Ending {
    pub moments: Vec<Ranked>,
    /// Index in the trace.
    pub decisive: usize,
    /// Follows "Cause:".
    pub decision: String,
    /// What that means for clients, in sentences.
    pub effect: String,
}

impl Facts<'_> {
    /// The transaction behind the violation at event `at`, if there is one.
    pub(super) fn ending_behind(&self, violation: &Violation, at: usize) -> Option<Ending> {
        if self.case.transactional_ids.is_empty() {
            return None;
        }
        let partition = violation.subject.partition()?;
        match violation.rule {
            Rule::StuckConsumer | Rule::Unreadable => self.hanging(&partition, at),
            Rule::StuckTransaction => {
                let all = self.all_transactions();
                let waited = |one: &Transaction| {
                    let (decided, ..) = one.decided.filter(|(decided, ..)| *decided < at)?;
                    let marked = one.partitions.get(&partition)?.marked.unwrap_or(at);
                    Some(self.case.trace[marked].at.since(self.case.trace[decided].at))
                };
                let longest = all.iter().filter(|one| waited(one).is_some()).max_by_key(|one| waited(one))?;
                self.unmarked(longest, &partition, at)
            }
            Rule::ProducerForgotten => self.forgotten(&partition, at),
            Rule::SkippedRecord => self.aborted_input(&partition.name, violation.breach.offset()?),
            _ => None,
        }
    }

    fn all_transactions(&self) -> Vec<Transaction> {
        let mut ids: Vec<&String> = self.case.transactional_ids.values().collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().flat_map(|id| self.transactions(id).unwrap_or_default()).collect()
    }

    /// The life of a transaction until event `until`, with its marker in `partition`, and the fault that it began under.
    fn life_in(&self, one: &Transaction, partition: Option<&TopicPartition>, until: usize) -> Vec<Ranked> {
        let trace = self.case.trace;
        let mut moments = self.life_of_transaction(one, one.end(until).min(until));
        moments.retain(|moment| !matches!(trace[moment.at].what, TraceKind::FaultEnded { .. }));
        let kind = if matches!(one.decided, Some((_, true, _))) { "commit" } else { "abort" };
        for (of, written) in one.partitions.iter().filter(|(of, _)| partition.is_none_or(|wanted| wanted == *of)) {
            if let Some((at, offset)) = written.marker.filter(|(at, _)| *at < until) {
                moments.push(Ranked::new(at, 0, format!("wrote the {kind} marker to {of} at offset {offset}")));
            }
        }
        let before = &trace[..self.begin_call(one)];
        let fault = before
            .iter()
            .rposition(|event| matches!(event.what, TraceKind::FaultStarted { .. } | TraceKind::FaultEnded { .. }));
        let in_force = fault.filter(|at| matches!(trace[*at].what, TraceKind::FaultStarted { .. }));
        moments.extend(in_force.and_then(|at| self.any_moment("", at)));
        moments
    }

    /// What faults did to the messages that are `wanted`.
    fn hits(&self, wanted: impl Fn(&Messages) -> bool, events: Range<usize>) -> Vec<Ranked> {
        let is_wanted = |index: usize| match self.case.actions.get(index) {
            Some(Action::Network(action)) => action.on_messages().is_some_and(|(messages, _)| wanted(messages)),
            _ => false,
        };
        let hit = |at: usize| match &self.case.trace[at].what {
            TraceKind::FaultHit { index, detail } if is_wanted(*index) => {
                Some(Ranked::new(at, 1, format!("fault {} {detail}", index + 1)))
            }
            _ => None,
        };
        events.filter_map(hit).collect()
    }

    /// The first transactional batch that no marker has followed until event `until`. The last stable offset stays there.
    fn hanging(&self, partition: &TopicPartition, until: usize) -> Option<Ending> {
        let (trace, all) = (self.case.trace, self.all_transactions());
        let mut open: BTreeMap<i64, (usize, Offset)> = BTreeMap::new();
        for (at, event) in trace[..until].iter().enumerate() {
            let TraceKind::Observed(observation) = &event.what else { continue };
            match observation {
                _ if observation.partition() != Some(*partition) => {}
                Observation::Log(_, LogEvent::Appended { batches, sequences: Some(sequences), .. }) => {
                    open.entry(sequences.producer_id).or_insert((at, batches.first()?.base_offset));
                }
                Observation::Log(_, LogEvent::TransactionEnded { producer_id, .. }) => {
                    open.remove(producer_id);
                }
                Observation::Replica(_, ReplicaEvent::BecameLeader { log_end, .. }) => {
                    open.retain(|_, (_, offset)| *offset < *log_end);
                }
                _ => {}
            }
        }
        let with_transaction = open.into_iter().filter_map(|(producer_id, (at, offset))| {
            Some((all.iter().rfind(|one| one.producer_id == producer_id && one.began < at)?, at, offset))
        });
        let (one, appended, offset) = with_transaction.min_by_key(|(.., offset)| *offset)?;
        if one.partitions.get(partition).is_some_and(|written| written.marker.is_none()) && one.completed.is_none() {
            return self.unmarked(one, partition, until);
        }
        let (id, leader) = (&one.id, &trace[appended].machine);
        let mut moments = self.life_in(one, Some(partition), appended);
        moments.push(Ranked::new(appended, 0, format!("appended a late batch of {id} at offset {offset}")));
        Some(Ending {
            moments,
            decisive: appended,
            decision: format!("{leader} appended a batch of {id} that was not part of an open transaction"),
            effect: format!("No marker follows that batch. {}", stays_at(partition, offset)),
        })
    }

    /// A decided transaction whose coordinator waits for the marker in `partition`.
    fn unmarked(&self, one: &Transaction, partition: &TopicPartition, until: usize) -> Option<Ending> {
        let trace = self.case.trace;
        let ((decided, ..), written) = (one.decided?, one.partitions.get(partition)?);
        let end = written.marked.unwrap_or(until).min(until);
        let (id, coordinator) = (&one.id, &trace[decided].machine);
        let mut moments = self.life_in(one, Some(partition), until);
        moments.extend(self.hits(|of| of.request.0 == "WriteTxnMarkers", decided..end).into_iter().take(3));
        let blocked = format!("{id} cannot begin its next transaction before this one is completed.");
        if let Some((at, _)) = written.marker.filter(|(at, _)| *at < end && written.marked.is_none()) {
            let leader = &trace[at].machine;
            return Some(Ending {
                moments,
                decisive: at,
                decision: format!(
                    "{leader} wrote the marker, but the coordinator on {coordinator} never received a successful response"
                ),
                effect: format!("The marker is in the log, so it does not block consumers. But {blocked}"),
            });
        }
        let is_election = |at: &usize| {
            let of_partition =
                matches!(&trace[*at].what, TraceKind::Observed(it) if it.partition() == Some(*partition));
            of_partition && self.is_election(*at)
        };
        let election = (decided..end).find(is_election);
        moments.extend(election.and_then(|at| self.any_moment(partition.name.as_str(), at)));
        let missing = match written.marked {
            Some(marked) => format!("the marker was confirmed only after {}", self.time_between(decided, marked)),
            None => "no leader wrote the marker".to_owned(),
        };
        let decision = match election {
            Some(_) => format!("the leader of {partition} changed after the transaction was decided, and {missing}"),
            None => format!("the coordinator on {coordinator} decided the transaction, but {missing}"),
        };
        let stable = written.first.map(|(first, offset)| match written.marker {
            Some((marker, _)) => format!(
                "The last stable offset of {partition} stayed at {offset} for {}, and read_committed consumers waited there.",
                self.time_between(first, marker)
            ),
            None => stays_at(partition, offset),
        });
        let effect = stable.into_iter().chain([blocked]).collect::<Vec<_>>().join(" ");
        Some(Ending { moments, decisive: election.unwrap_or(decided), decision, effect })
    }

    /// The last transaction of the producer that a leader forgot just before event `until`.
    fn forgotten(&self, partition: &TopicPartition, until: usize) -> Option<Ending> {
        let trace = self.case.trace;
        let (expired, producer_ids) = (0..until).rev().find_map(|at| match &trace[at].what {
            TraceKind::Observed(Observation::Log(of, LogEvent::ProducersExpired { producer_ids }))
                if of == partition =>
            {
                Some((at, producer_ids))
            }
            _ => None,
        })?;
        let all = self.all_transactions();
        let marked = all
            .iter()
            .filter(|one| producer_ids.contains(&one.producer_id))
            .filter_map(|one| Some((one, one.partitions.get(partition)?.marked.filter(|marked| *marked < expired)?)));
        let (one, marked) = marked.max_by_key(|(_, marked)| *marked)?;
        let (id, leader) = (&one.id, &trace[expired].machine);
        let mut moments = self.life_in(one, Some(partition), expired);
        moments.push(Ranked::new(expired, 0, format!("forgot producer {} ({id})", one.producer_id)));
        Some(Ending {
            moments,
            decisive: expired,
            decision: format!("{leader} forgot {id} only {} after its marker", self.time_between(marked, expired)),
            effect: "Without the producer's epoch, the leader cannot reject a late batch or an outdated marker."
                .to_owned(),
        })
    }

    /// The aborted transaction in which a member processed the record at `offset` for the last time.
    fn aborted_input(&self, partition: &str, offset: Offset) -> Option<Ending> {
        let trace = self.case.trace;
        let offset_at = |at: usize| match &trace[at].what {
            TraceKind::Processed { partition: of, offset, .. } if **of == *partition => Some(*offset),
            _ => None,
        };
        let id_at = |at: usize| self.case.transactional_ids.get(&*trace[at].machine);
        let processed = (0..trace.len()).rfind(|at| offset_at(*at) == Some(offset.0) && id_at(*at).is_some())?;
        let all = self.transactions(id_at(processed)?).ok()?;
        let place = all.iter().position(|one| one.began > processed)?;
        let (decided, ..) = all[place].decided.filter(|(_, is_commit, _)| !is_commit)?;
        let mut moments = self.life_in(&all[place], None, trace.len() - 1);
        moments.push(Ranked::new(processed, 0, format!("received offset {offset} of {partition}")));
        if let Some((at, true, _)) = all[..place].last().and_then(|previous| previous.decided) {
            moments.push(Ranked::new(at, 0, "decided to commit the previous transaction"));
        }
        let next = (decided..trace.len()).find_map(|at| Some((at, id_at(at).and(offset_at(at))?)));
        moments.extend(next.map(|(at, next)| Ranked::new(at, 0, format!("continued at offset {next} of {partition}"))));
        Some(Ending {
            moments,
            decisive: decided,
            decision: format!("the transaction for offset {offset} was aborted, but the group's offset moved past it"),
            effect: "The aborted transaction left no output, and no member reads its input again.".to_owned(),
        })
    }

    /// The transaction of `producer` with the batch at event `appended`, which a delayed request committed.
    pub(super) fn committed_by_late_request(&self, producer: &str, appended: usize) -> Option<Ending> {
        let all = self.transactions(self.case.transactional_ids.get(producer)?).ok()?;
        let one = all.iter().rfind(|one| one.began < appended)?;
        let (decided, ..) = one.decided.filter(|(_, is_commit, _)| *is_commit)?;
        let coordinator = &self.case.trace[decided].machine;
        let ends = |of: &Messages| of.request.0 == "EndTxn" && of.direction == Direction::Request;
        let mut moments: Vec<Ranked> = self.hits(ends, 0..self.begin_call(one)).pop().into_iter().collect();
        moments.push(Ranked::new(self.begin_call(one), 0, "began a later transaction in the same epoch"));
        moments.push(Ranked::new(decided, 0, "received the old EndTxn request, and committed the open transaction"));
        Some(Ending {
            moments,
            decisive: decided,
            decision: format!(
                "the coordinator on {coordinator} committed a transaction that {producer} had not finished"
            ),
            effect: "The records written until then are committed, so read_committed consumers receive them."
                .to_owned(),
        })
    }

    /// Two members committed an output for the same input, and one of them belonged to an old generation.
    pub(super) fn explain_stale_commit(&self, record: &NamedRecord, ruling: &Ruling) -> Option<Explanation> {
        if self.case.transactional_ids.is_empty() || !ruling.is_bug() {
            return None;
        }
        let (trace, wanted) = (self.case.trace, record.value.as_u64()?);
        let mut commits = trace.iter().enumerate().filter_map(|(at, event)| match &event.what {
            TraceKind::Acked { partition, value, offset } if **partition == *record.partition && *value == wanted => {
                self.case.transactional_ids.get(&*event.machine).and(Some((at, (*offset)?)))
            }
            _ => None,
        });
        // The events of a member before its commit, the latest first.
        let own = |commit: usize| (0..commit).rev().filter(move |at| trace[*at].machine == trace[commit].machine);
        let joined = |commit: usize| {
            own(commit).find_map(|at| match trace[at].what {
                TraceKind::Joined { generation } => Some((at, generation)),
                _ => None,
            })
        };
        let mut both = [commits.next()?, commits.next()?];
        both.sort_by_key(|(commit, _)| joined(*commit).map(|(_, generation)| generation));
        let [(stale, stale_offset), (current, current_offset)] = both;
        let ((_, old), (rebalanced, new)) = (joined(stale)?, joined(current)?);
        if old == new || stale < rebalanced {
            return None;
        }
        let (removed, owner) = (&trace[stale].machine, &trace[current].machine);
        let mut moments = vec![Ranked::new(rebalanced, 0, format!("joined generation {new}, without {removed}"))];
        for (commit, offset, generation) in [(stale, stale_offset, old), (current, current_offset, new)] {
            let input = own(commit).find_map(|at| match &trace[at].what {
                TraceKind::Processed { partition, offset, value } if *value == Some(wanted) => {
                    Some(Ranked::new(at, 0, format!("processed offset {offset} of {partition}")))
                }
                _ => None,
            });
            moments.extend(input);
            let text = format!("committed the output at offset {offset}, as a member of generation {generation}");
            moments.push(Ranked::new(commit, 0, text));
        }
        let fault = trace[..rebalanced].iter().rposition(|event| matches!(event.what, TraceKind::FaultStarted { .. }));
        moments.extend(fault.and_then(|at| self.any_moment(&record.partition, at)));
        Some(Explanation {
            kind: Anomaly::Duplicate.into(),
            partition: record.partition.clone(),
            offset: Some(stale_offset),
            value: Some(record.value.clone()),
            summary: format!("{owner} and {removed} both committed {wanted} to {}.", record.partition),
            timeline: self.slice(moments, Some(stale)),
            decision: format!("the group coordinator accepted the offsets of {removed}, which the group had removed"),
            why: ruled(ruling, "a group coordinator rejects a TxnOffsetCommit from an old generation (KIP-447)"),
            ruling: Some(ruling.clone()),
            ..Explanation::default()
        })
    }

    /// Whether a transaction of `producer` was decided before these events, and still not completed after them.
    pub(super) fn awaits_previous_transaction(&self, producer: &str, events: Range<usize>) -> bool {
        let all = self.case.transactional_ids.get(producer).and_then(|id| self.transactions(id).ok());
        all.iter().flatten().any(|one| {
            one.decided.is_some_and(|(at, ..)| at < events.start) && one.completed.is_none_or(|at| at > events.end)
        })
    }
}

fn stays_at(partition: &TopicPartition, offset: Offset) -> String {
    format!("The last stable offset of {partition} stays at {offset}, so read_committed consumers stop there.")
}
