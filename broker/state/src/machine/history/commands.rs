//! The command that a restore appends to the log. No leader proposes it.

use std::ops::Range;

use bytes::{BufMut, BytesMut};
use commitlog::position::LogOffset;

use crate::machine::base::codec::count_u16;
use crate::machine::base::{DecodeError, Encoding, Input};

/// Makes the next entry with commands the first of a new history. Returns `Done`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EndHistory {
    /// The parts of the log that the backup lacked. Their messages are skipped.
    pub lost: Vec<Range<LogOffset>>,
}

impl EndHistory {
    pub const MAX_RANGES: usize = 4096;
}

impl Encoding for EndHistory {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.lost.len()));
        for range in &self.lost {
            out.put_u64(range.start.0);
            out.put_u64(range.end.0);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            lost: input.list(16, |input| Ok(LogOffset(input.u64()?)..LogOffset(input.u64()?)))?,
        })
    }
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
