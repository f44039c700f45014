//! The refusals that tools act on. `admin.Error` has no field for a cause and can gain none, so
//! every release names it in the message. Servers write these words from here, and tools find them.

use std::fmt;

use crate::Topic;

/// The cause of a refusal. Its text is a part of the error's message, and never changes.
#[derive(Debug, Clone, Copy)]
pub enum Cause<'a> {
    TopicNotFound(&'a Topic),
    /// A user of that name has another secret key or type.
    UserExists,
    EarlierRelease,
    TooManyQueuesToScan,
    TieredStorage,
}

impl Cause<'_> {
    /// What a server says about the field `queue`, for [`Cause::TooManyQueuesToScan`].
    pub const QUEUE_IS_REQUIRED: &'static str =
        "is required for a topic with more than 4,096 queues or lite topics";

    pub fn is_in(self, message: &str) -> bool {
        message.contains(&self.to_string())
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopicNotFound(topic) => write!(out, "topic {topic} does not exist"),
            Self::UserExists => out.write_str("the user exists"),
            Self::EarlierRelease => out.write_str("runs an earlier release"),
            Self::TooManyQueuesToScan => out.write_str("more than 4,096 queues"),
            Self::TieredStorage => out.write_str("tiered storage:"),
        }
    }
}
