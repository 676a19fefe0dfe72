//! Reads the files of a log for the picture of a lesson: segments, batches, timestamps and both
//! indexes.
//!
//! Everything comes from the bytes that the broker wrote, which are in Kafka's format.

use faultline_log::batch::{self, Batch};
use faultline_log::record::Records;
use faultline_protocol::Offset;
use faultline_run_report::player::{Span, Spans};
use faultline_runner::run::LogFiles;
use faultline_world::Time;
use faultline_world::sim::WALL_CLOCK_EPOCH_MS;

/// The codecs, by the lowest three bits of a batch's attributes.
const CODECS: [&str; 5] = ["", " · gzip", " · snappy", " · lz4", " · zstd"];

/// Each new content of the files, with its time in microseconds since the workloads began.
pub fn changes(files: &[(Time, LogFiles)], started_at: Time) -> Vec<(u64, Spans)> {
    let zero_ms = WALL_CLOCK_EPOCH_MS + started_at.as_millis() as i64;
    let change = |(at, files): &(Time, LogFiles)| {
        (at.since(started_at).as_micros() as u64, spans(files, zero_ms))
    };
    let mut changes: Vec<(u64, Spans)> = files.iter().map(change).collect();
    changes.dedup_by(|(_, later), (_, earlier)| later == earlier);
    changes
}

/// `segments` is the number of spans in that row, and `segments(7)` is the text below offset 7.
pub fn number(spans: &Spans, name: &str) -> Option<String> {
    let Some((row, offset)) = name.strip_suffix(')').and_then(|name| name.split_once('(')) else {
        return Some(spans.get(name)?.len().to_string());
    };
    let offset = Offset(offset.parse().ok()?);
    Some(spans.get(row)?.iter().find(|span| (span.from..span.to).contains(&offset))?.text.clone())
}

/// Timestamps are shown as seconds since `zero_ms`, so that they compare with the time of the run.
fn spans(files: &LogFiles, zero_ms: i64) -> Spans {
    let seconds = |timestamp: i64| format!("{:.1}", (timestamp - zero_ms) as f64 / 1000.0);
    let mut spans = Spans::new();
    let mut add = |row, from: Offset, last: Offset, text| {
        spans.entry(row).or_default().push(Span { from, to: last + 1, text });
    };

    for (name, content) in files {
        let Some((stem, extension)) = name.split_once('.') else { continue };
        let Ok(base) = stem.parse() else { continue };

        match extension {
            "log" => {
                let batches = batch::split(content, false).unwrap_or_default();
                for batch in &batches {
                    let header = batch.header();
                    let codec = CODECS.get((header.attributes & 7) as usize).unwrap_or(&"");
                    add(
                        "batches",
                        header.base_offset,
                        header.last_offset(),
                        format!("{} B{codec}", header.size_bytes),
                    );
                    for (offset, at) in timestamps(batch) {
                        add("timestamps", offset, offset, seconds(at));
                    }
                }
                if let Some(last) = batches.last() {
                    add(
                        "segments",
                        Offset(base),
                        last.info().last_offset,
                        format!("{base}.log · {} B", content.len()),
                    );
                }
            }
            // An entry has 4 bytes of relative offset, and 4 bytes of file position.
            "index" => {
                for entry in content.as_chunks::<8>().0 {
                    let offset = Offset(base + big_endian(&entry[..4]));
                    add("index", offset, offset, big_endian(&entry[4..]).to_string());
                }
            }
            // An entry has 8 bytes of timestamp, and 4 bytes of relative offset.
            "timeindex" => {
                for entry in content.as_chunks::<12>().0 {
                    let offset = Offset(base + big_endian(&entry[8..]));
                    add("time-index", offset, offset, seconds(big_endian(&entry[..8])));
                }
            }
            _ => {}
        }
    }
    spans
}

fn big_endian(bytes: &[u8]) -> i64 {
    bytes.iter().fold(0, |number, byte| number << 8 | i64::from(*byte))
}

fn timestamps(batch: &Batch) -> impl Iterator<Item = (Offset, i64)> {
    let header = batch.header();
    let mut records = Records::open(&header, &batch.bytes).ok();
    std::iter::from_fn(move || records.as_mut()?.next()?.ok())
        .map(move |record| (header.offset_of(&record), header.timestamp_of(&record)))
}
