//! Exports one run for other programs: Perfetto shows its events, and a spreadsheet shows its records.
//!
//! Each function turns a run into text. None of them judges the run or writes a file.

mod perfetto;
mod records;

pub use perfetto::perfetto;
pub use records::records;

#[cfg(test)]
mod tests;
