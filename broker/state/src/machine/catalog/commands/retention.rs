//! The command that sets the retention of a topic.

use proto::Topic;

use crate::machine::base::layout;

/// Sets a topic's retention time and size, in addition to the limits of the whole log. Returns
/// `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRetention {
    pub topic: Topic,
    pub retention: Retention,
}

layout!(struct PutRetention { topic, retention });

/// The retention limits of a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// Maximum age in milliseconds, counted from when the message entered its queue. 0 uses the
    /// broker's settings; [`Retention::FOREVER`] is unlimited.
    pub ms: u64,
    /// Maximum message bytes across the topic's queues in this broker group; 0 means unlimited.
    pub bytes: u64,
}

layout!(struct Retention { ms, bytes });

impl Retention {
    /// Messages are retained regardless of age.
    pub const FOREVER: u64 = u64::MAX;
}
