//! Wraps a replica's state machine to compare each step with the other replicas.

use std::path::Path;
use std::sync::Arc;

use broker_state::machine::{Machine, Outcome};
use raft::{Applied, ApplyError, Checkpoint, Entry, LogOffset, Payload, Scrub, StateMachine};
use raft::{Sends, Spans};

use crate::journal::fingerprint;
use crate::node::Node;
use crate::quorums::Membership;
use crate::replicas::Replicas;

/// A broker's state machine whose every step is compared with those of the other replicas.
#[derive(Debug)]
pub(crate) struct Observed {
    node: Arc<Node>,
    machine: Machine,
    replicas: Arc<Replicas>,
}

impl Observed {
    pub(crate) fn new(node: Arc<Node>, machine: Machine, replicas: Arc<Replicas>) -> Observed {
        let observed = Observed { node, machine, replicas };
        observed.compare_state();
        observed
    }

    fn compare_state(&self) {
        let state = self.machine.state();
        let state = state.read();
        if let Some(applied) = state.applied().filter(|_| !self.node.is_superseded()) {
            self.replicas.digest(self.node.id, applied, state.digest());
        }
    }
}

fn content(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Blank => format!("{} blank", entry.stamp),
        Payload::Membership(bytes) => format!("{} {}", entry.stamp, fingerprint(bytes)),
        Payload::Batch(commands) => {
            let commands = commands.iter().map(|c| (c.position.0, fingerprint(&c.bytes)));
            format!("{} {:?}", entry.stamp, commands.collect::<Vec<_>>())
        }
    }
}

fn membership(entry: &Entry) -> Option<Membership> {
    let Payload::Membership(bytes) = &entry.payload else { return None };
    Some(Membership::decode(bytes).expect("a valid membership entry"))
}

impl StateMachine for Observed {
    type Outcome = Outcome;

    fn applied(&self) -> Applied {
        self.machine.applied()
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<Outcome>>, ApplyError> {
        let contents: Vec<_> =
            entries.iter().map(|entry| (entry.log_id, content(entry), membership(entry))).collect();
        let outcomes = self.machine.apply(entries)?;
        // It applies the uncommitted end of its log too.
        if self.node.is_superseded() {
            return Ok(outcomes);
        }
        for ((entry, content, members), outcomes) in contents.into_iter().zip(&outcomes) {
            let result = format!("{content} {outcomes:?}");
            self.replicas.applied(self.node.id, entry, &result, members);
        }
        self.compare_state();
        Ok(outcomes)
    }

    fn sends(&self) -> Option<Sends> {
        self.machine.sends()
    }

    fn floor(&self) -> LogOffset {
        self.machine.floor()
    }

    fn released(&self) -> Spans {
        self.machine.released()
    }

    fn checkpoint(&self) -> Checkpoint {
        self.machine.checkpoint()
    }

    fn scrub(&self) -> Option<Scrub> {
        self.machine.scrub()
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        self.machine.install(from)?;
        self.replicas.snapshot_installed();
        self.compare_state();
        Ok(())
    }
}
