//! A command costs the same beside thousands of tenants that it does not name.
//!
//! Two replicas apply the same random log of every command of the table. Only one of them has the
//! tenants. Their costs are compared in steps ([`broker_steps`]), not in time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use commitlog::position::{LogId, LogOffset};
use proto::{Topic, v2::Permission};
use raft::{Entry, Payload};
use rand::{SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use crate::machine::apply::generator_test::Generator;
use crate::machine::apply::script::config;
use crate::machine::apply::table::{Command, level_of, tag_named};
use crate::machine::base::level::{LEVEL, RaiseLevel};
use crate::machine::catalog::{PutQueues, RemoveDrainedTopic};
use crate::machine::tier::{Object, ObjectId, ObjectRecord};
use crate::machine::{
    EndHistory, Outcome, PutTopic, QueueCounts, RebuildTopic, RetireTopic, State,
};
use crate::store::{Rocks, RocksConfig, TopicId};
use crate::tenant::{self, TENANTS, has_grown};

const COMMANDS: usize = 10_000;
/// Deleted topics and consumer groups are created again after this many commands.
const SETUP_INTERVAL: usize = 250;
const ENTRY_BYTES: u64 = 10_000;
/// The tenants fill so few segments that a visit to each of those does not pass for a scan of them.
const SEGMENT: u64 = 32 * ENTRY_BYTES;

/// These read the whole state: a digest, and the end of a restore.
const WHOLE_STATE: [&str; 2] = ["Mark", "EndHistory"];
/// In tiered topics, these can start a flush. If that finds new keys, it compacts a bounded part of
/// the shared key index, so the test flushes before them.
const FLUSHING: [&str; 7] = [
    "DeleteTopic",
    "RecordDeletion",
    "Expire",
    "OpenTier",
    "PutObject",
    "SkipObject",
    "SkipBlocks",
];

struct Replica {
    state: State,
    index: u64,
    now: u64,
    _dir: TempDir,
}

impl Replica {
    /// The next log position, topic id and timer number do not depend on the number of tenants, so
    /// a command means the same on both replicas.
    fn with_tenants(tenants: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Rocks::open(&RocksConfig::new(dir.path().join("state"))).unwrap();
        let state = State::open(Arc::new(store), SEGMENT).unwrap();
        let mut replica = Self { state, index: 0, now: 1_000_000, _dir: dir };
        replica.prepare(&[Command::RaiseLevel(RaiseLevel { level: LEVEL })]);
        // The generator uses low ids for topics that do not exist.
        replica.prepare(&[rebuild_topic(TopicId(100))]);

        for number in 0..TENANTS {
            let commands = if number < tenants { tenant::commands(number) } else { Vec::new() };
            replica.prepare(&commands);
        }

        replica.prepare(&[Command::EndHistory(EndHistory { lost: Vec::new() })]);
        replica.prepare(&[rebuild_topic(TopicId(100 * TENANTS))]);
        replica.state.flush().unwrap();
        replica
    }

    fn prepare(&mut self, commands: &[Command]) {
        let encoded = commands.iter().map(|command| command.encode().concat().into());
        for (command, outcome) in commands.iter().zip(self.apply(encoded)) {
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{command:?}: {outcome:?}");
        }
    }

    fn apply(&mut self, commands: impl IntoIterator<Item = Bytes>) -> Vec<Outcome> {
        let mut position = LogOffset(self.index * ENTRY_BYTES);
        let mut batch = Vec::new();
        for bytes in commands {
            let next = position + bytes.len() as u64;
            batch.push(raft::Command { position, bytes });
            position = next;
        }

        let log_id = LogId::new(1, self.index);
        let entry = Entry { log_id, stamp: self.now, payload: Payload::Batch(batch) };
        self.index += 1;
        self.state.apply_entries(vec![entry]).unwrap().outcomes.remove(0)
    }

    /// Includes the work that the command leaves to the next entry and to the next write.
    fn measure(&mut self, command: &Bytes) -> (Outcome, u64) {
        // The whole log takes less than a minute, so nothing of the tenants expires.
        self.now += 5;
        if FLUSHING.map(tag_named).contains(&Some(command[0])) {
            self.state.flush_soon().unwrap();
        }

        broker_steps::count(|| {
            let outcome = self.apply([command.clone()]).remove(0);
            self.apply([]);
            self.state.write_changes().unwrap();
            outcome
        })
    }
}

/// Later topics get higher ids than this one.
fn rebuild_topic(id: TopicId) -> Command {
    let topic = format!("rebuilt-{}", id.0).parse().unwrap();
    let put = PutTopic { topic, config: config(1, 1), create_only: true };
    let first = ObjectId { topic: id, number: 0 };
    Command::RebuildTopic(RebuildTopic { put, first, starts: vec![0] })
}

/// An object is attached only to an unused topic, which a random log rarely has.
fn rebuild_with_object(topic: TopicId) -> Vec<Vec<Bytes>> {
    let record = ObjectRecord { starts: vec![0], counts: vec![2], ..ObjectRecord::default() };
    let object = Object { id: ObjectId { topic, number: 0 }, record };
    vec![rebuild_topic(topic).encode(), Command::AttachObject(object).encode()]
}

/// Only a closed and drained topic is removed, which a random log rarely has either.
fn close_and_remove() -> Vec<Vec<Bytes>> {
    let topic: Topic = "drained".parse().unwrap();
    let put_queues = |write: u32, version: u64| {
        let counts = QueueCounts { read: 1, write, permission: Permission::ReadWrite };
        let config = config(write, version);
        Command::PutQueues(PutQueues { topic: topic.clone(), config, counts }).encode()
    };

    let remove = Command::RemoveDrainedTopic(RemoveDrainedTopic { topic: topic.clone() });
    let retire = Command::RetireTopic(RetireTopic { topic: topic.clone() });
    let closed = [put_queues(1, 1), put_queues(0, 2)];
    [remove, retire].iter().flat_map(|end| [&closed[..], &[end.encode()]].concat()).collect()
}

/// The commands of one tag.
#[derive(Debug, Default)]
struct Comparison {
    accepted: usize,
    /// The most steps of one that the tenants have made more expensive.
    grown_to: Option<u64>,
}

fn compare(alone: &mut Replica, crowded: &mut Replica) -> BTreeMap<u8, Comparison> {
    let mut random = StdRng::seed_from_u64(0);
    let mut by_tag = BTreeMap::<u8, Comparison>::new();

    for step in 0..=COMMANDS {
        let mut generator =
            Generator { random: &mut random, state: &alone.state, has_extremes: false };
        let commands = match step {
            COMMANDS => {
                let next_topic = alone.state.catalog.topics.next_id();
                [rebuild_with_object(next_topic), close_and_remove()].concat()
            }
            _ if step % SETUP_INTERVAL == 0 => generator.setup(LEVEL),
            _ => vec![generator.command()],
        };

        for parts in commands {
            let command = Bytes::from(parts.concat());
            let (outcome, steps_alone) = alone.measure(&command);
            let (crowded_outcome, steps_crowded) = crowded.measure(&command);
            // A made-up timer number can be a tenant's, which is then no bystander.
            if outcome != crowded_outcome {
                continue;
            }

            let comparison = by_tag.entry(command[0]).or_default();
            comparison.accepted += usize::from(!matches!(outcome, Outcome::Rejected(_)));
            if has_grown(steps_alone, steps_crowded) {
                comparison.grown_to = comparison.grown_to.max(Some(steps_crowded));
            }
        }
    }
    by_tag
}

/// Describes the commands that cost more beside other tenants.
pub fn command_faults() -> Vec<String> {
    let mut by_tag = compare(&mut Replica::with_tenants(0), &mut Replica::with_tenants(TENANTS));
    let whole_state = WHOLE_STATE.map(|name| tag_named(name).unwrap());

    let mut faults = Vec::new();
    for tag in (0..=u8::MAX).filter(|tag| level_of(*tag) <= LEVEL) {
        let Comparison { accepted, grown_to } = by_tag.remove(&tag).unwrap_or_default();
        if accepted == 0 {
            faults.push(format!("tag {tag}: no command was accepted"));
        }
        // The exceptions must be found too, which shows that steps are counted.
        if grown_to.is_some() != whole_state.contains(&tag) {
            faults.push(format!("tag {tag}: the tenants raise its steps to {grown_to:?}"));
        }
    }
    faults
}
