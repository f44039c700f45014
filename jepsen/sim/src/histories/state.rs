//! A state machine that keeps only the id and the position of each write.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use prost::Message;
use proto::standby_rpc::Membership;
use proto::{Timestamp, raft_rpc};
use raft::Sends;
use raft::{
    Applied, ApplyError, Checkpoint, CheckpointError, Entry, LogId, LogOffset, Payload,
    StateMachine,
};

use super::ledger::Ledger;
use super::machine::Machine;

const CHECKPOINT_FILE: &str = "state";
/// A segment holds about forty writes.
const WRITE_BYTES: usize = 2048;
/// The chance that the state becomes durable after an apply.
const FLUSH_CHANCE: f64 = 0.02;

pub(super) fn write_command(id: u64) -> Vec<Bytes> {
    let mut bytes = id.to_be_bytes().to_vec();
    bytes.resize(WRITE_BYTES, 0);
    vec![bytes.into()]
}

/// The commands that begin a new history. They are no writes.
pub(super) fn failover_commands() -> Vec<Vec<Bytes>> {
    vec![vec![Bytes::from_static(b"failover")]]
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Write {
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) position: u64,
    #[prost(uint64, tag = "3")]
    pub(super) stamp: u64,
}

#[derive(Clone, Message)]
pub(super) struct State {
    #[prost(message, optional, tag = "1")]
    last: Option<raft_rpc::LogId>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    membership_bytes: Option<Bytes>,
    #[prost(message, repeated, tag = "3")]
    pub(super) writes: Vec<Write>,
}

impl State {
    pub(super) fn membership(&self) -> Membership {
        Membership::decode(self.membership_bytes.clone().unwrap_or_default())
            .expect("a valid membership")
    }

    fn applied(&self) -> Applied {
        let log_id = self.last.map(|last| LogId::new(last.term, last.index));
        Applied { log_id, membership: self.membership_bytes.clone() }
    }
}

/// Applies entries to the state of one machine.
pub(super) struct Applier {
    pub(super) machine: Arc<Machine>,
    pub(super) ledger: Arc<Ledger>,
    /// The log below this many writes is purged.
    pub(super) retained_writes: usize,
}

impl Applier {
    /// Returns the number of commands.
    fn apply_entry(&self, entry: Entry) -> usize {
        let mut data = self.machine.data();
        let LogId { term, index } = entry.log_id;
        data.state.last = Some(raft_rpc::LogId { term: term.0, index: index.0 });

        match entry.payload {
            Payload::Blank => 0,
            Payload::Membership(bytes) => {
                let previous = data.state.membership();
                data.state.membership_bytes = Some(bytes);
                self.ledger.membership_applied(&previous, &data.state);
                0
            }
            Payload::Batch(commands) => {
                for command in commands.iter().filter(|command| command.bytes.len() == WRITE_BYTES)
                {
                    let id = command.bytes.clone().get_u64();
                    let position = command.position.0;
                    data.state.writes.push(Write { id, position, stamp: entry.stamp });
                    data.held.insert(id);
                }
                commands.len()
            }
        }
    }
}

impl StateMachine for Applier {
    type Outcome = ();

    fn applied(&self) -> Applied {
        self.machine.data().state.applied()
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<()>>, ApplyError> {
        let outcomes = entries.into_iter().map(|entry| vec![(); self.apply_entry(entry)]).collect();
        if rand::random_bool(FLUSH_CHANCE) {
            self.machine.data().flush();
        }
        Ok(outcomes)
    }

    fn sends(&self) -> Option<Sends> {
        let writes = &self.machine.data().state.writes;
        let last = Timestamp(writes.last().map_or(0, |write| write.stamp));
        Some(Sends { count: writes.len() as u64, last, ..Sends::default() })
    }

    fn floor(&self) -> LogOffset {
        let writes = &self.machine.data().state.writes;
        LogOffset(writes.iter().nth_back(self.retained_writes).map_or(0, |write| write.position))
    }

    fn checkpoint(&self) -> Checkpoint {
        let machine = self.machine.clone();
        Box::new(move |dir| {
            let mut data = machine.data();
            data.flush();

            fs::create_dir(dir).map_err(CheckpointError::new)?;
            let bytes = data.state.encode_to_vec();
            fs::write(dir.join(CHECKPOINT_FILE), bytes).map_err(CheckpointError::new)?;
            Ok(data.state.applied())
        })
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        let bytes = fs::read(from.join(CHECKPOINT_FILE)).map_err(ApplyError::new)?;
        let state = State::decode(&*bytes).map_err(ApplyError::new)?;

        let mut data = self.machine.data();
        data.held.extend(state.writes.iter().map(|write| write.id));
        data.state = state;
        data.flush();
        self.ledger.journal.count("snapshots");
        Ok(())
    }
}
