//! Error codes under the names that Kafka gives them.

use std::fmt::{self, Write};

use crate::ErrorCode;

/// Prints an error code under Kafka's name: `NOT_ENOUGH_REPLICAS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ErrorName(pub ErrorCode);

impl ErrorName {
    /// Names a code from the wire.
    pub fn of(code: i16) -> ErrorName {
        ErrorName(ErrorCode::try_from_code(code).unwrap_or(ErrorCode::Unknown(code)))
    }

    /// Returns all errors that have a name, in the order of their codes.
    pub fn all() -> impl Iterator<Item = ErrorName> {
        (-1..)
            .filter_map(ErrorCode::try_from_code)
            .take_while(|code| !matches!(code, ErrorCode::Unknown(_)))
            .map(ErrorName)
    }
}

impl fmt::Display for ErrorName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            ErrorCode::Unknown(code) => write!(f, "UNKNOWN({code})"),
            known => write!(ScreamingSnake { out: f, first: true }, "{known:?}"),
        }
    }
}

/// Turns `NotEnoughReplicas` into `NOT_ENOUGH_REPLICAS` on its way out.
struct ScreamingSnake<'a, 'b> {
    out: &'a mut fmt::Formatter<'b>,
    first: bool,
}

impl Write for ScreamingSnake<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if c.is_ascii_uppercase() && !self.first {
                self.out.write_char('_')?;
            }
            self.first = false;
            self.out.write_char(c.to_ascii_uppercase())?;
        }
        Ok(())
    }
}
