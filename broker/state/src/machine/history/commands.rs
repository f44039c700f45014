//! The command that a restore appends to the log. No leader proposes it.

use std::ops::Range;

use commitlog::position::LogOffset;

use crate::machine::base::layout;

/// Makes the next entry with commands the first of a new history. Returns `Done`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EndHistory {
    /// The parts of the log that the backup lacked. Their messages are skipped.
    pub lost: Vec<Range<LogOffset>>,
}

layout!(struct EndHistory { lost });
layout!(struct Range<LogOffset> { start, end });

impl EndHistory {
    pub const MAX_RANGES: usize = 4096;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::table::Command;

    #[test]
    fn golden() {
        let command = Command::EndHistory(EndHistory { lost: vec![LogOffset(1)..LogOffset(2)] });
        let bytes = command.encode().concat();
        assert_eq!(bytes, b"\xa3\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02");
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }
}
