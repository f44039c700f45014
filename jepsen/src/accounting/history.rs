//! The events of a history, in recording order. A file holds one event per line.
//!
//! Times are nanoseconds on one monotonic clock, so they are comparable across all clients of a
//! run.

use std::fmt;
use std::io::{self, BufRead, Write};

use serde::{Deserialize, Serialize};

/// A message id: the sender's number in the upper half and its sequence number in the lower, so
/// that ids are unique across senders and ordered within one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Message(pub u64);

/// The lowest sender number of sentinels.
const SENTINELS: u32 = 1 << 30;

impl Message {
    /// The `count`-th message of `sender`.
    #[must_use]
    pub fn new(sender: u32, count: u32) -> Self {
        Self(u64::from(sender) << 32 | u64::from(count))
    }

    /// The `count`-th attempt at the `nth` sentinel, which marks the end of a queue after the
    /// workload.
    #[must_use]
    pub fn sentinel(nth: u32, count: u32) -> Self {
        Self::new(SENTINELS.saturating_add(nth), count)
    }

    #[must_use]
    pub fn is_sentinel(self) -> bool {
        u64::from(SENTINELS) <= self.sender()
    }

    #[must_use]
    pub fn sender(self) -> u64 {
        self.0 >> 32
    }

    /// The sequence number within the sender's messages.
    #[must_use]
    pub fn count(self) -> u64 {
        self.0 & 0xffff_ffff
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.sender(), self.count())
    }
}

/// One queue of one topic in one broker group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Queue {
    pub topic: String,
    pub broker: String,
    pub id: u32,
}

impl fmt::Display for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}[{}]", self.topic, self.broker, self.id)
    }
}

/// The position of a message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    pub queue: Queue,
    pub offset: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.queue, self.offset)
    }
}

/// The outcome of an operation, as known to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The operation happened.
    Done,
    /// The operation did not happen and never will.
    Refused,
    /// Indeterminate: the operation may have happened, or may yet.
    Unknown,
}

/// A client operation or a fault, recorded at its completion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "snake_case")]
pub enum Action {
    /// A send. `offset` is the acknowledged offset, if the client library exposes it.
    Send { message: Message, fate: Outcome, offset: Option<u64> },
    /// A delivery. `place` is absent if the client library does not expose it.
    Receive { group: String, message: Message, place: Option<Position>, attempt: u32 },
    /// An acknowledgement of a delivery.
    Ack { group: String, message: Message, fate: Outcome },
    /// A delivery of a message that this run did not send, or whose body is corrupt.
    Garbage { group: String, what: String },
    /// A fault, recorded only for readers of the file.
    Fault { what: String },
}

/// An action with its start and end times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Before the first byte was sent, in ns.
    pub began: u64,
    /// After the last byte was read, in ns.
    pub ended: u64,
    #[serde(flatten)]
    pub action: Action,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to write the history")]
    Write(#[source] io::Error),
    #[error("failed to read the history")]
    Read(#[source] io::Error),
    #[error("history line {line} is not a valid event")]
    Line { line: usize, source: serde_json::Error },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    events: Vec<Event>,
}

impl History {
    pub fn record(&mut self, event: Event) {
        self.events.push(event);
    }

    /// The events in recording order.
    #[must_use]
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Writes one JSON object per line.
    pub fn write(&self, mut to: impl Write) -> Result<(), Error> {
        for event in &self.events {
            let line = serde_json::to_string(event).map_err(|e| Error::Write(e.into()))?;
            writeln!(to, "{line}").map_err(Error::Write)?;
        }
        to.flush().map_err(Error::Write)
    }

    /// The inverse of [`History::write`]. A malformed line is an error.
    pub fn read(from: impl BufRead) -> Result<Self, Error> {
        let mut events = Vec::new();
        for (number, line) in from.lines().enumerate() {
            let line = line.map_err(Error::Read)?;
            let event = serde_json::from_str(&line)
                .map_err(|source| Error::Line { line: number + 1, source })?;
            events.push(event);
        }
        Ok(Self { events })
    }
}

impl FromIterator<Event> for History {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> Self {
        Self { events: events.into_iter().collect() }
    }
}
