//! The events that applications and the operator record for the ledger.

use serde::Serialize;

use crate::history::{Message, Resolution};
use crate::operator::history::{Outcome, Protocol};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "entry", rename_all = "kebab-case")]
pub(in crate::operator) enum Entry {
    Send(Attempt),
    Recall {
        topic: &'static str,
        id: Message,
        outcome: Outcome,
    },
    /// The operator has purged all that was sent to the topic so far. No send was in flight.
    Purge {
        topic: &'static str,
        is_confirmed: bool,
    },
    /// The topic's messages expire during the run.
    Retention {
        topic: &'static str,
        retention_ms: u64,
    },
    /// The consumer group subscribes to one tag.
    Filter {
        group: String,
        tag: &'static str,
    },
    /// The operator has resent a message that the consumer group had already got.
    Resend {
        group: String,
        id: Message,
        began_ms: u64,
    },
    /// A consumer has failed a message, which must therefore return.
    Failed {
        group: String,
        id: Message,
        attempt: u32,
    },
    /// A producer has resolved a transaction in response to a check.
    Check {
        id: Message,
        protocol: Protocol,
        resolution: Resolution,
    },
    /// An incident has seen a fault that no send's fate shows.
    Unexpected {
        topic: &'static str,
        what: String,
    },
}

/// One send of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(in crate::operator) struct Attempt {
    /// Identifies the body. The message id on the wire may be that of another message.
    pub(in crate::operator) id: Message,
    pub(in crate::operator) topic: &'static str,
    /// Messages with equal keys repeat each other. `None` if the message lacks its topic's key.
    pub(in crate::operator) key: Option<String>,
    pub(in crate::operator) tag: &'static str,
    /// How the producer ends this half message if it is acknowledged. It rolls back all others.
    pub(in crate::operator) decision: Option<Resolution>,
    pub(in crate::operator) protocol: Protocol,
    pub(in crate::operator) began_ms: u64,
    pub(in crate::operator) ended_ms: u64,
    pub(in crate::operator) outcome: Outcome,
}
