//! Finds an entry in a segment by its log id.

use std::sync::Arc;

use crate::error::Error;
use crate::position::{LogId, LogOffset};
use crate::segment::Segment;
use crate::tail::Tail;

/// The result of looking up a log id in a segment.
pub(crate) enum Lookup {
    /// The tail that the log would have if it ended with the entry.
    Match(Tail),
    Conflict(LogId),
    Absent,
}

pub(crate) fn find(
    segment: &Arc<Segment>,
    wanted: LogId,
    written: LogOffset,
) -> Result<Lookup, Error> {
    let end = segment.limit().min(written);
    let mut cursor = segment.cursor(wanted.index, end)?;
    loop {
        let at = cursor.at();
        let Some(entry) = cursor.next_checked()? else { return Ok(Lookup::Absent) };
        if entry.header.log_id.index < wanted.index {
            continue;
        }
        if entry.header.log_id != wanted {
            return Ok(Lookup::Conflict(entry.header.log_id));
        }
        let before = Tail { end: at, ..Tail::at_start_of(&segment.header) };
        return Ok(Lookup::Match(before.advance(&entry.header, entry.chain)));
    }
}
