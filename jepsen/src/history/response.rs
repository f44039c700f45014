//! The values of successful completions.

use serde::{Deserialize, Serialize};

use crate::accounting::Message;
use crate::history::{Key, Resolution};

/// A message returned by a poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub offset: u64,
    pub id: Message,
}

/// A message returned by a receive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub id: Message,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The message's queue, if it differs from the requested queue of the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// Identifies the receipt handle: equal exactly for equal handles of a run.
    pub handle: u64,
    /// The delivery attempt for the group, as reported by the server; the first is 1.
    pub attempt: u32,
}

/// The response to the [`crate::history::Call`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "snake_case")]
pub enum Response {
    /// One offset per message, or none where the offset is not decided yet (delayed messages).
    Send {
        offsets: Vec<u64>,
    },
    /// `done` is false if the message was already delivered.
    Recall {
        done: bool,
    },
    /// Messages in queue order. `corrupt` describes bodies that this run did not send.
    Poll {
        entries: Vec<Entry>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        corrupt: Vec<String>,
    },
    MaxOffset {
        offset: u64,
    },
    MinOffset {
        offset: u64,
    },
    /// `None` if the message was not found.
    Lookup {
        offset: Option<u64>,
    },
    Receive {
        deliveries: Vec<Delivery>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        corrupt: Vec<String>,
    },
    Ack {},
    /// The new receipt handle.
    ChangeInvisible {
        handle: u64,
    },
    DeadLetters {
        ids: Vec<Message>,
    },
    Commit {},
    Query {
        offset: Option<u64>,
    },
    Resume {
        offset: u64,
    },
    Prepare {},
    Decide {},
    End {},
    Check {
        resolution: Resolution,
    },
    Parked {
        txs: Vec<Message>,
    },
    Member {},
    Assignment {
        keys: Vec<Key>,
    },
    Extend {},
    Write {},
    /// `done` if the register had the expected value.
    Cas {
        done: bool,
    },
    Read {
        value: Option<u64>,
    },
    Add {},
    Remove {},
    List {
        elements: Vec<u64>,
    },
    /// The leader according to the route.
    Route {
        leader: Option<String>,
    },
    Grant {},
    Revoke {},
    Probe {},
}

impl Response {
    /// The operation's name: the `f` of its line.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Send { .. } => "send",
            Self::Recall { .. } => "recall",
            Self::Poll { .. } => "poll",
            Self::MaxOffset { .. } => "max_offset",
            Self::MinOffset { .. } => "min_offset",
            Self::Lookup { .. } => "lookup",
            Self::Receive { .. } => "receive",
            Self::Ack {} => "ack",
            Self::ChangeInvisible { .. } => "change_invisible",
            Self::DeadLetters { .. } => "dead_letters",
            Self::Commit {} => "commit",
            Self::Query { .. } => "query",
            Self::Resume { .. } => "resume",
            Self::Prepare {} => "prepare",
            Self::Decide {} => "decide",
            Self::End {} => "end",
            Self::Check { .. } => "check",
            Self::Parked { .. } => "parked",
            Self::Member {} => "member",
            Self::Assignment { .. } => "assignment",
            Self::Extend {} => "extend",
            Self::Write {} => "write",
            Self::Cas { .. } => "cas",
            Self::Read { .. } => "read",
            Self::Add {} => "add",
            Self::Remove {} => "remove",
            Self::List { .. } => "list",
            Self::Route { .. } => "route",
            Self::Grant {} => "grant",
            Self::Revoke {} => "revoke",
            Self::Probe {} => "probe",
        }
    }
}
