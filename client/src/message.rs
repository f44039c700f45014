//! Messages to send.

use std::time::Duration;

use bytes::Bytes;
use proto::{Timestamp, clock, v2};

/// A message to send. It is validated when it is sent.
///
/// ```
/// use raftmq_client::Message;
///
/// let message = Message::new("orders", "two apples").tag("fruit").key("order-17");
/// assert_eq!(message.topic(), "orders");
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a message does nothing until it is sent"]
pub struct Message {
    pub(crate) topic: String,
    pub(crate) body: Bytes,
    pub(crate) tag: Option<String>,
    pub(crate) keys: Vec<String>,
    pub(crate) properties: Vec<(String, String)>,
    pub(crate) message_group: Option<String>,
    pub(crate) lite_topic: Option<String>,
    pub(crate) priority: Option<u32>,
    pub(crate) deliver: Option<Deliver>,
    pub(crate) recovery: Option<Duration>,
    pub(crate) trace_context: Option<String>,
}

/// RocketMQ's delay levels 1 to 18, in seconds.
const DELAY_LEVELS_S: [u64; 18] =
    [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200];

/// When a delayed message is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deliver {
    At(Timestamp),
    After(Duration),
}

impl Message {
    /// Creates a message. The body must not be empty.
    pub fn new(topic: impl Into<String>, body: impl Into<Bytes>) -> Self {
        Self {
            topic: topic.into(),
            body: body.into(),
            tag: None,
            keys: Vec::new(),
            properties: Vec::new(),
            message_group: None,
            lite_topic: None,
            priority: None,
            deliver: None,
            recovery: None,
            trace_context: None,
        }
    }

    /// Sets the tag, which is the cheapest way for consumers to filter.
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tag = Some(tag.into());
        self
    }

    /// Adds a key by which the message can be queried, such as an order number. A message can have
    /// several.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.keys.push(key.into());
        self
    }

    /// Sets a property, which consumers and SQL filters can read. The last value of a name wins.
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.push((name.into(), value.into()));
        self
    }

    /// Makes this an ordered (FIFO) message. Messages of one group are delivered one at a time, in
    /// the order in which they were sent.
    pub fn message_group(mut self, group: impl Into<String>) -> Self {
        self.message_group = Some(group.into());
        self
    }

    /// Sends the message to this lite topic of a LITE topic. A lite topic is created by its first
    /// message.
    pub fn lite_topic(mut self, name: impl Into<String>) -> Self {
        self.lite_topic = Some(name.into());
        self
    }

    /// Sets the priority in a PRIORITY topic; higher priorities are delivered first. A topic has
    /// one priority per queue, starting at 0. Larger values mean the highest.
    pub fn priority(mut self, priority: u32) -> Self {
        self.priority = Some(priority);
        self
    }

    /// Delays delivery until `time`. A time in the past means no delay.
    pub fn deliver_at(mut self, time: std::time::SystemTime) -> Self {
        let since = time.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        self.deliver = Some(Deliver::At(Timestamp(clock::millis(since))));
        self
    }

    /// Delays delivery by `delay`, counted from the send.
    pub fn deliver_after(mut self, delay: Duration) -> Self {
        self.deliver = Some(Deliver::After(delay));
        self
    }

    /// Delays delivery by one of RocketMQ's 18 levels: 1 s, 5 s, 10 s, 30 s, 1 to 10 min, 20 min,
    /// 30 min, 1 h, 2 h. As in RocketMQ, 0 means no delay, and values above 18 mean 18.
    pub fn delay_level(mut self, level: usize) -> Self {
        let last = DELAY_LEVELS_S.len();
        let seconds = level.min(last).checked_sub(1).map(|index| DELAY_LEVELS_S[index]);
        self.deliver = seconds.map(|seconds| Deliver::After(Duration::from_secs(seconds)));
        self
    }

    /// Sets how long the broker waits before the first transaction check of this half message.
    /// Default: the broker's setting, 6 s.
    pub fn transaction_recovery(mut self, wait: Duration) -> Self {
        self.recovery = Some(wait);
        self
    }

    /// Sets the W3C `traceparent` that consumers continue. Default: the one from the producer's
    /// [`Propagation`](crate::Propagation), if any.
    pub fn trace_context(mut self, traceparent: impl Into<String>) -> Self {
        self.trace_context = Some(traceparent.into());
        self
    }

    /// The topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The body.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// The message type that its fields imply.
    pub(crate) fn kind(&self) -> v2::MessageType {
        if self.deliver.is_some() {
            v2::MessageType::Delay
        } else if self.message_group.is_some() {
            v2::MessageType::Fifo
        } else if self.lite_topic.is_some() {
            v2::MessageType::Lite
        } else if self.priority.is_some() {
            v2::MessageType::Priority
        } else {
            v2::MessageType::Normal
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_level_is_a_delay() {
        let delay = |level| Message::new("t", "b").delay_level(level).deliver;
        let after = |seconds| Some(Deliver::After(Duration::from_secs(seconds)));
        assert_eq!(delay(0), None, "no delay");
        assert_eq!([delay(1), delay(3), delay(5)], [after(1), after(10), after(60)]);
        let minutes: Vec<_> = (5..=14).map(delay).collect();
        assert_eq!(minutes, (1..=10).map(|minute| after(60 * minute)).collect::<Vec<_>>());
        assert_eq!([delay(16), delay(17), delay(18)], [after(1800), after(3600), after(7200)]);
        assert_eq!(delay(19), after(7200), "the last one");
        assert_eq!(Message::new("t", "b").delay_level(0).kind(), v2::MessageType::Normal);
        assert_eq!(Message::new("t", "b").delay_level(1).kind(), v2::MessageType::Delay);
    }
}
