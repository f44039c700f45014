//! Lite topics: light, ordered topics under a parent topic.

mod attributes;
mod wildcard;

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

pub use attributes::{
    AttributeMap, BIND_TOPIC, GroupAttributes, InvalidAttribute, MAX_CLIENT_QUOTA, TopicAttributes,
    edit,
};
pub use wildcard::{AllGroupAttributes, WILDCARD};

use crate::{QueueId, message, text::InvalidText};

/// Each lite topic is a queue of its parent, with an id from this one up to `i32::MAX`.
pub const FIRST_QUEUE: QueueId = QueueId(1 << 30);

/// Whether a queue id is that of a lite topic.
#[must_use]
pub fn is_lite(queue: QueueId) -> bool {
    queue >= FIRST_QUEUE
}

/// A lite topic's name: not blank, at most 64 bytes, no control characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LiteTopic(Arc<str>);

impl LiteTopic {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for LiteTopic {
    type Err = InvalidText;

    fn from_str(text: &str) -> Result<Self, InvalidText> {
        message::check_lite_topic(text).map(|()| Self(text.into()))
    }
}

impl Borrow<str> for LiteTopic {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for LiteTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
