//! Message serial numbers, which determine a message's kind and message group.

use broker::command::Verdict;

/// Message groups of the topic.
const MESSAGE_GROUPS: u64 = 5;

/// A message is named by a number, which its body begins with.
pub(crate) type Serial = u64;

/// The message group of a message, by its number alone.
pub(crate) fn message_group(serial: Serial) -> u64 {
    1 + serial % MESSAGE_GROUPS
}

/// What is sent under a number: the same each time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Normal,
    Delayed,
    /// With the word that its producer ends it with, if it does.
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

    /// Whether anybody may ever see it.
    pub(crate) fn may_appear(self) -> bool {
        !matches!(self, Kind::Transaction(None | Some(Verdict::Rollback)))
    }
}
