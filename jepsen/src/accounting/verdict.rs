//! The result of checking a history.

use std::fmt;

use crate::accounting::history::{Message, Position, Queue};

/// The number of anomalies that a verdict prints; the rest are counted.
const SHOWN: usize = 20;

/// A violation of a guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Anomaly {
    /// Acknowledged, but never received by a group that read to the end.
    Lost { group: String, message: Message },
    /// Received by one group, but absent for a group that read to the end.
    Vanished { group: String, message: Message },
    /// Received, although it was never sent or its send definitely failed.
    Phantom { group: String, message: Message },
    /// Received at an offset other than the acknowledged one.
    Misplaced { message: Message, acknowledged: u64, place: Position },
    /// One send is stored at two positions.
    StoredTwice { message: Message, first: Position, second: Position },
    /// One offset held two messages.
    OffsetReused { place: Position, first: Message, second: Message },
    /// A queue has no message at an offset below its highest one.
    Gap { group: String, queue: Queue, offset: u64 },
    /// Delivered to a group again by a receive that began after its acknowledgement was confirmed.
    Resurrected { group: String, message: Message },
    /// A delivery counted as attempt zero.
    NoAttempt { group: String, message: Message },
    /// A body that this run did not send.
    Garbage { group: String, what: String },
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { group, message } => {
                write!(f, "lost: {message} was acknowledged, {group} never received it")
            }
            Self::Vanished { group, message } => {
                write!(f, "vanished: {message} was received, but not by {group}")
            }
            Self::Phantom { group, message } => {
                write!(f, "phantom: {group} received {message}, which was not sent or was refused")
            }
            Self::Misplaced { message, acknowledged, place } => {
                write!(f, "misplaced: {message} acknowledged at {acknowledged}, found at {place}")
            }
            Self::StoredTwice { message, first, second } => {
                write!(f, "stored twice: {message} is at {first} and at {second}")
            }
            Self::OffsetReused { place, first, second } => {
                write!(f, "offset reused: {place} held {first} and {second}")
            }
            Self::Gap { group, queue, offset } => {
                write!(f, "gap: {group} found nothing at {queue}:{offset}")
            }
            Self::Resurrected { group, message } => {
                write!(f, "resurrected: {group} received {message} again after it was acked")
            }
            Self::NoAttempt { group, message } => {
                write!(f, "no attempt: {group} received {message} as attempt 0")
            }
            Self::Garbage { group, what } => write!(f, "garbage: {group} received {what}"),
        }
    }
}

/// The counts and anomalies of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Messages that a client tried to send.
    pub sent: u64,
    /// Messages that were acknowledged.
    pub acknowledged: u64,
    /// Messages whose send is indeterminate.
    pub unknown: u64,
    /// Messages whose send definitely failed.
    pub refused: u64,
    /// Distinct messages received, summed over the groups that read to the end.
    pub received: u64,
    /// Deliveries beyond the first of a message to a group. Legal: delivery is at least once.
    pub duplicates: u64,
    /// In the order in which they were found.
    pub anomalies: Vec<Anomaly>,
}

impl Verdict {
    /// Whether there is no anomaly.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.anomalies.is_empty()
    }

    /// Acknowledged messages that a group did not get, over all groups.
    #[must_use]
    pub fn lost(&self) -> usize {
        self.anomalies.iter().filter(|a| matches!(a, Anomaly::Lost { .. })).count()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "sent {}, acknowledged {}, unknown {}, refused {}, received {}, duplicates {}, lost {}",
            self.sent,
            self.acknowledged,
            self.unknown,
            self.refused,
            self.received,
            self.duplicates,
            self.lost()
        )?;
        for anomaly in self.anomalies.iter().take(SHOWN) {
            write!(f, "\n  {anomaly}")?;
        }
        if self.anomalies.len() > SHOWN {
            write!(f, "\n  and {} more", self.anomalies.len() - SHOWN)?;
        }
        Ok(())
    }
}
