//! Derives a message's type, by one rule for decoded and for encoded messages.

use crate::v2;

/// The properties that determine a message's type.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TypeHints {
    /// The type that the sender declared.
    pub(crate) declared: i32,
    pub(crate) has_delivery_time: bool,
    pub(crate) has_group: bool,
    pub(crate) has_lite_topic: bool,
    pub(crate) has_priority: bool,
}

impl TypeHints {
    pub(crate) fn message_type(self) -> v2::MessageType {
        if self.declared == v2::MessageType::Transaction as i32 {
            v2::MessageType::Transaction
        } else if self.has_delivery_time {
            v2::MessageType::Delay
        } else if self.has_group {
            v2::MessageType::Fifo
        } else if self.has_lite_topic {
            v2::MessageType::Lite
        } else if self.has_priority {
            v2::MessageType::Priority
        } else {
            v2::MessageType::Normal
        }
    }
}
