//! An event: one line of a history.

use std::fmt;

use crate::history::{Call, Fault, Observation, Response};

/// The source of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Process {
    /// A client, with at most one operation in flight.
    Client(u64),
    /// Injects faults.
    Nemesis,
    /// Records observations of the cluster.
    Observer,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(number) => write!(f, "{number}"),
            Self::Nemesis => f.write_str("nemesis"),
            Self::Observer => f.write_str("observer"),
        }
    }
}

/// The error of a `fail` or `info` completion.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Failure {
    /// RocketMQ's code, a negated gRPC code, or 0 if there was neither.
    pub code: i32,
    pub text: String,
}

/// The content of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// An invocation, recorded before its first byte is sent to `node`.
    Invoke {
        call: Call,
        node: Option<String>,
    },
    /// The operation happened; recorded after the last byte of the response.
    Ok(Response),
    /// The operation did not happen and never will.
    Fail {
        name: String,
        failure: Failure,
    },
    /// Indeterminate: the operation may have happened, or may yet.
    Info {
        name: String,
        failure: Failure,
    },
    Fault(Fault),
    Observed(Observation),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Position in the history, from 0.
    pub index: u64,
    /// Nanoseconds since the start of the run.
    pub time: u64,
    pub process: Process,
    pub body: Body,
}
