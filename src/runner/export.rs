//! Every record that was sent, as CSV (RFC 4180).

use std::fmt::Write;

use faultline_checker::RunOutcome;
use faultline_scenario::escape::csv_row;
use faultline_trace::TraceKind;
use faultline_trace::outcome::End;
use faultline_world::Time;
use rustc_hash::FxHashMap;

/// How a send ended.
struct Ended {
    at: Time,
    outcome: &'static str,
    offset: Option<i64>,
    error: String,
}

/// A row per record: who sent it when, what the producer learned and when, and whether the last
/// read found it. Times are in seconds since the workloads began.
pub fn records(outcome: &RunOutcome) -> String {
    let mut ended: FxHashMap<(&str, u64), Ended> = FxHashMap::default();
    let trace = outcome.all_events();
    for event in trace.iter() {
        let (partition, value, outcome, offset, error) = match &event.what {
            TraceKind::Acked { partition, value, offset } => {
                (partition, value, "acknowledged", *offset, String::new())
            }
            TraceKind::Failed { partition, value, error } => {
                (partition, value, "failed", None, error.to_string())
            }
            TraceKind::Unknown { partition, value, error } => {
                (partition, value, "unknown", None, error.to_string())
            }
            _ => continue,
        };
        ended.insert((partition, *value), Ended { at: event.at, outcome, offset, error });
    }

    let seconds = |at: Time| format!("{:.6}", at.since(outcome.started_at).as_secs_f64());
    let mut text =
        "partition,record,producer,sent_s,outcome,ended_s,offset,in_log_at_end,error\r\n"
            .to_owned();
    for event in trace.iter() {
        let TraceKind::Sent { partition, value } = &event.what else { continue };
        text +=
            &csv_row([partition.as_str(), &value.to_string(), &event.machine, &seconds(event.at)]);
        text.push(',');

        // Without a complete final read, nobody knows whether the record is in the log.
        let is_there = if outcome.end == End::Complete {
            let record = outcome.timeline.record(*partition, *value);
            record.is_some_and(|record| record.is_read_back).to_string()
        } else {
            String::new()
        };
        let _ = match ended.get(&(&**partition, *value)) {
            Some(Ended { at, outcome, offset, error }) => {
                let offset = offset.map_or_else(String::new, |offset| offset.to_string());
                write!(
                    text,
                    "{}\r\n",
                    csv_row([*outcome, &seconds(*at), &offset, &is_there, error])
                )
            }
            None => write!(text, "unknown,,,{is_there},\r\n"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::run::{RunOptions, run_one};

    use super::*;

    fn outcome() -> RunOutcome {
        let text = "# A claim.\n[[topic]]\nname = \"orders\"\nreplication-factor = 3\n\n\
                [[workload]]\nkind = \"produce\"\ntopic = \"orders\"\nrecords = 5\nrate = 10\n\
                acks = \"all\"\n\n\
                [[fault]]\nat = \"200ms\"\ndo = \"crash\"\ntarget = \"broker(1)\"\nfor = \"1s\"\n";
        let scenario = faultline_scenario::parse("a", "a", text)
            .unwrap_or_else(|error| panic!("{}", error.render(false, 100)));
        run_one(&scenario, 0, 1, RunOptions::default())
    }

    #[test]
    fn every_record_has_a_row() {
        let table = records(&outcome());
        let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split(',').collect()).collect();
        assert_eq!(rows.len(), 6);
        assert!(rows.iter().all(|row| row.len() == rows[0].len()), "{table}");
        assert!(
            rows[1..].iter().all(|row| (row[4], row[7]) == ("acknowledged", "true")),
            "{table}"
        );
    }
}
