//! Message serial numbers, which determine a message's kind and message group.

use broker_state::machine::Verdict;

/// The number of message groups.
const MESSAGE_GROUPS: u64 = 5;

/// A message's serial number, which is the start of its body.
pub(crate) type Serial = u64;

pub(crate) fn message_group(serial: Serial) -> u64 {
    1 + serial % MESSAGE_GROUPS
}

/// The type of a message. It depends only on the serial number, so retries agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Normal,
    Delayed,
    /// With the producer's resolution, or `None` if it never ends the transaction.
    Transaction(Option<Verdict>),
}

impl Kind {
    pub(crate) fn of(serial: Serial) -> Kind {
        match serial % 16 {
            0..=3 => Kind::Delayed,
            4 | 5 => Kind::Transaction(Some(Verdict::Commit)),
            6 => Kind::Transaction(Some(Verdict::Rollback)),
            7 => Kind::Transaction(None),
            _ => Kind::Normal,
        }
    }

    /// Whether the message may ever become visible.
    pub(crate) fn may_appear(self) -> bool {
        !matches!(self, Kind::Transaction(None | Some(Verdict::Rollback)))
    }
}
