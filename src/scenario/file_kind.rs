//! Reads a user's file as text. Every reader of such a file begins here.
//!
//! A byte order mark decides the encoding, so the UTF-16 of PowerShell works. Without a mark, the
//! kind of file decides. Nothing is guessed from the content.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, UTF_8, WINDOWS_1252};

/// The text is decoded in pieces, so that a large file is in memory only once.
const PIECE_BYTES: usize = 1 << 16;

/// What a file is read as, which decides its encoding and its largest size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// A scenario, a lesson, a homework, a schedule of faults, or a policy.
    Scenario,
    /// A properties file. It is in Latin-1, as for Java's `Properties.load`.
    Properties,
    /// Any other description of a cluster or a client, such as a listing of topics or YAML.
    Cluster,
    /// The records that a user's program gets as its input.
    Records,
    /// A `report.json`.
    Report,
    Shard,
    /// A history, a trace, or what one of Kafka's tools has printed.
    History,
}

impl FileKind {
    /// The kind of a file that may have properties or any other description. A copy such as
    /// `server.properties.bak` counts as properties.
    pub fn of_settings(path: &Path) -> FileKind {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.contains(".properties") { FileKind::Properties } else { FileKind::Cluster }
    }

    /// The largest size of such a file.
    pub fn bytes_max(self) -> u64 {
        match self {
            FileKind::Properties => 4 << 20,
            // A scenario with 10,000 faults has less than 1 MiB. To parse TOML takes fifty times
            // its size in memory.
            FileKind::Scenario => 2 << 20,
            // A listing has about 100 bytes for each partition.
            FileKind::Cluster | FileKind::Records => 256 << 20,
            FileKind::Report | FileKind::Shard => 1 << 30,
            // To check a history takes several times its size in memory.
            FileKind::History => 4 << 30,
        }
    }

    /// Returns the text of a file, without its byte order mark.
    ///
    /// # Errors
    /// The file cannot be read, is too large, or has malformed bytes. The error lacks the path.
    pub fn read(self, path: &Path) -> io::Result<String> {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        if size > self.bytes_max() {
            return Err(self.too_large());
        }

        let mut text = String::new();
        text.try_reserve_exact(size as usize)?;
        self.decode(file, text)
    }

    /// As [`FileKind::read`], for standard input or a file that is open.
    ///
    /// # Errors
    /// The input cannot be read, is too large, or has malformed bytes.
    pub fn read_from(self, input: impl Read) -> io::Result<String> {
        self.decode(input, String::new())
    }

    /// Appends the input to `text`.
    fn decode(self, input: impl Read, mut text: String) -> io::Result<String> {
        // Windows-1252 has all printable characters of Latin-1, and stands for it in `encoding_rs`.
        let encoding = if self == FileKind::Properties { WINDOWS_1252 } else { UTF_8 };
        // A process appends to these files, and may have been killed within a character.
        let may_be_cut = matches!(self, FileKind::Shard | FileKind::History);

        let mut decoder = encoding.new_decoder();
        let mut input = BufReader::with_capacity(PIECE_BYTES, input.take(self.bytes_max() + 1));
        let mut piece = String::with_capacity(PIECE_BYTES);
        loop {
            let bytes = input.fill_buf()?;
            let is_end = bytes.is_empty();
            let is_last = is_end && !may_be_cut;
            let (result, read) =
                decoder.decode_to_string_without_replacement(bytes, &mut piece, is_last);
            input.consume(read);
            text.try_reserve(piece.len())?;
            text.push_str(&piece);
            piece.clear();

            // A pipe does not tell its size in advance.
            if input.get_ref().limit() == 0 {
                return Err(self.too_large());
            }
            if let DecoderResult::Malformed(..) = result {
                let line = text.matches('\n').count() + 1;
                let name = decoder.encoding().name();
                let mut message = format!("line {line} is not {name}. Save the file as UTF-8");
                if self == FileKind::History {
                    message += ", and let Kafka's tools print binary keys and values as text";
                }
                return Err(io::Error::new(ErrorKind::InvalidData, message));
            }
            if is_end {
                return Ok(text);
            }
        }
    }

    fn too_large(self) -> io::Error {
        let what = match self {
            FileKind::Scenario => "a scenario",
            FileKind::Properties => "a properties file",
            FileKind::Cluster => "a description of a cluster or a client",
            FileKind::Records => "a file of records",
            FileKind::Report => "a report",
            FileKind::Shard => "a shard",
            FileKind::History => "a history",
        };
        let mebibytes = self.bytes_max() >> 20;
        let message = format!("it is larger than {mebibytes} MiB, which is the limit for {what}");
        io::Error::new(ErrorKind::FileTooLarge, message)
    }
}
