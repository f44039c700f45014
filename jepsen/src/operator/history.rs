//! The history of an operator run.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;

use super::ledger::Entry;
use crate::client::Failure;
use crate::history::Message;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Protocol {
    Grpc,
    Remoting,
}

/// The actions of the nemeses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Action {
    Create,
    Extend,
    Shrink,
    Grow,
    Close,
    Reopen,
    Retire,
    Reassign,
    Restart,
    FullDisk,
    SlowDisk,
    Switch,
    Failover,
    Export,
    Import,
    Rejoin,
    Partition,
    /// The request of Apache's `updateTopic`.
    ApacheUpdate,
    Purge,
    Delete,
    Resend,
    Redrive,
    Resolve,
    Replay,
    /// A command that must not affect any message.
    Maintain,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Ok,
    /// Not applied, and a client does not retry it.
    Refused(String),
    /// Retryable or indeterminate.
    Failed(String),
}

impl Outcome {
    pub(super) fn of<T>(result: &Result<T, Failure>) -> Self {
        match result {
            Ok(_) => Self::Ok,
            Err(refusal @ Failure::Rejected { .. }) => Self::Refused(refusal.to_string()),
            Err(failure) => Self::Failed(failure.to_string()),
        }
    }
}

/// How a consumer reads, which decides the messages that it must get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Mode {
    /// Receives and acknowledges over gRPC.
    Pop,
    /// The same, as an ordered consumer group. A producer's messages are one message group.
    Ordered,
    /// Pulls and commits over remoting, with the default starting position.
    Clustering,
    /// The same, in a topic whose order it relies on. An orderly listener locks each queue before it
    /// pulls, and a lite pull consumer does not.
    Orderly { locks: bool },
    /// Pulls each queue from its beginning, and stores its offsets locally.
    Broadcast(Protocol),
    /// Reads every queue from its beginning at the end of the run.
    FinalRead,
}

impl Mode {
    pub(super) fn protocol(self) -> Protocol {
        match self {
            Self::Pop | Self::Ordered => Protocol::Grpc,
            Self::Clustering | Self::Orderly { .. } | Self::FinalRead => Protocol::Remoting,
            Self::Broadcast(protocol) => protocol,
        }
    }

    pub(super) fn pops(self) -> bool {
        matches!(self, Self::Pop | Self::Ordered)
    }

    pub(super) fn commits(self) -> bool {
        matches!(self, Self::Clustering | Self::Orderly { .. })
    }

    pub(super) fn is_ordered(self) -> bool {
        matches!(self, Self::Ordered | Self::Orderly { .. })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(super) enum Event {
    Send {
        id: Message,
        topic: &'static str,
        protocol: Protocol,
        began_ms: u64,
        outcome: Outcome,
    },
    /// The consumer group is part of the run.
    Consumer {
        group: String,
        topic: &'static str,
        mode: Mode,
    },
    /// The brokers have stored a position for the group.
    Started {
        group: String,
    },
    /// `broker` is known for pulls, which name their queue.
    Delivered {
        group: String,
        broker: Option<String>,
        ids: Vec<Message>,
        corrupt: usize,
    },
    /// The group found nothing more to read.
    Drained {
        group: String,
    },
    /// `deletes` are the topics that the command removes from a broker group if it is applied.
    Nemesis {
        action: Action,
        what: String,
        deletes: Vec<Placement>,
        outcome: Outcome,
    },
    Panic {
        node: String,
        line: String,
    },
    /// A step of the run did not finish in time.
    Incomplete {
        why: String,
    },
    Ledger(Entry),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Placement {
    pub(super) topic: &'static str,
    pub(super) broker: &'static str,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Line {
    /// Since the start of the run.
    pub(super) ms: u64,
    #[serde(flatten)]
    pub(super) event: Event,
}

#[derive(Debug)]
pub(super) struct History {
    start: Instant,
    lines: Mutex<Vec<Line>>,
}

impl History {
    pub(super) fn new() -> Self {
        Self { start: Instant::now(), lines: Mutex::default() }
    }

    pub(super) fn now_ms(&self) -> u64 {
        proto::clock::millis(self.start.elapsed())
    }

    pub(super) fn record(&self, event: Event) {
        self.lines().push(Line { ms: self.now_ms(), event });
    }

    /// Records an action of a nemesis that deletes no topic.
    pub(super) fn record_action(&self, action: Action, what: String, outcome: Outcome) {
        self.record(Event::Nemesis { action, what, deletes: Vec::new(), outcome });
    }

    /// Records a step if it has failed. The history up to it is still checked.
    pub(super) fn note(&self, step: Result<()>) {
        if let Err(error) = step {
            self.record(Event::Incomplete { why: format!("{error:#}") });
        }
    }

    pub(super) fn lines(&self) -> MutexGuard<'_, Vec<Line>> {
        self.lines.lock()
    }

    pub(super) fn write(&self, path: &Path) -> Result<()> {
        let file = File::create(path).with_context(|| path.display().to_string())?;
        let mut out = BufWriter::new(file);
        for line in self.lines().iter() {
            serde_json::to_writer(&mut out, line)?;
            writeln!(out)?;
        }
        Ok(out.flush()?)
    }
}
