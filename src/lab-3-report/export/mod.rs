//! One run for other programs: Perfetto and ShiViz show its events, a spreadsheet its records.
//!
//! Functions from a run to text. Nothing here judges or writes anything.

mod perfetto;
mod records;
mod shiviz;

use faultline_trace::{Line, TraceEvent};
pub use perfetto::perfetto;
pub use records::records;
pub use shiviz::shiviz;

/// What happened, without time and machine.
fn what(event: &TraceEvent) -> String {
    let line = Line(event).to_string();
    line.splitn(3, ' ').nth(2).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests;
