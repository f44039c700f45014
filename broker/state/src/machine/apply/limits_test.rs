//! Property test: random logs of every command, with extreme values, under limits small enough to
//! be reached.
//!
//! No log may panic or pass a limit, and a replica that batches, restarts and crashes must return
//! the same outcomes and digests as one that does not. `STATE_LOGS=100000` runs more logs.

use std::{collections::BTreeSet, panic::catch_unwind, sync::Arc};

use commitlog::position::{LogId, LogOffset};
use proto::{QueueId, QueueOffset};
use raft::{Entry, Payload};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::generator_test::Generator;
use super::table::{Command, level_of};
use crate::machine::base::level::{LEVEL, READ_COUNTS, TRANSACTION_SHARES};
use crate::machine::base::limits::Limits;
use crate::machine::base::{Digest, Outcome};
use crate::machine::locks::state::Locks;
use crate::machine::state::State;
use crate::store::Kv;
use crate::store::memory::Memory;

const LOGS: u64 = 100;
const ENTRIES: u64 = 200;
/// The distance between entries, which is more than any of them takes.
const ENTRY_BYTES: u64 = 10_000;
const SEGMENT: u64 = 4 * ENTRY_BYTES;

const SMALL: Limits = Limits {
    topics: 5,
    queues: 8,
    lite_topics: 3,
    lite_subscriptions: 4,
    lite_subscriptions_per_group: 3,
    consumer_groups: 3,
    quotas: 2,
    live_settings: 2,
    in_flight_per_queue: 4,
    in_flight: 5,
    in_flight_per_group: 4,
    in_flight_reserve: 2,
    timers: 4,
    dedupe_sends: 5,
    transactions: 3,
    resolutions: 2,
    queue_locks: 3,
    users_bytes: 40,
};

/// The errors of the limits, each of which must occur.
const REJECTIONS: [&str; 13] = [
    "TooManyTopics { max: 5 }",
    "TooManyQueues { max: 8 }",
    "TooManyGroups { max: 3 }",
    "TooManyQuotas { max: 2 }",
    "TooManyLiveSettings { max: 2 }",
    "TooManyTimers { max: 4 }",
    "TooManyTransactions { max: 3 }",
    "TooManyUsers { max_bytes: 40 }",
    "Lite(TooManyTopics { max: 3 })",
    "Lite(TopicQuota { max: 1 })",
    "Lite(ClientQuota { max: 2 })",
    "Lite(GroupLimit { max: 3 })",
    "Lite(TooManySubscriptions { max: 4 })",
];
/// States that must occur. These limits reject nothing.
const STATES: [&str; 3] = ["in-flight limit", "lock limit", "one queue over the limit"];

fn open(kv: &Arc<Memory>) -> State {
    State::open_with(Arc::clone(kv) as Arc<dyn Kv>, SEGMENT, SMALL).unwrap()
}

/// An entry, with its outcomes and the digest after it.
type Step = (Entry, Vec<Outcome>, Digest);

/// What the logs have covered.
#[derive(Default)]
struct Coverage {
    tags: BTreeSet<u8>,
    cases: BTreeSet<String>,
}

/// Generates a log while applying it, so that most commands refer to things that exist.
fn generate(random: &mut StdRng, coverage: &mut Coverage, log: &mut Vec<Entry>) -> Vec<Step> {
    let mut state = open(&Arc::new(Memory::new()));
    let first_level = [1, READ_COUNTS - 1, LEVEL][random.random_range(0..3)];
    let mut steps = Vec::new();
    let mut stamp = 1_000_000;
    for index in 0..ENTRIES {
        let mut generator = Generator { random: &mut *random, state: &state, has_extremes: true };
        let encoded = match index {
            0 => generator.setup(first_level),
            _ => (0..generator.one_of([1, 1, 2, 4])).map(|_| generator.command()).collect(),
        };
        let mut position = LogOffset(index * ENTRY_BYTES);
        let mut commands = Vec::new();
        for parts in encoded {
            let bytes = bytes::Bytes::from(parts.concat());
            coverage.tags.insert(bytes[0]);
            let next = position + bytes.len() as u64;
            commands.push(raft::Command { position, bytes });
            position = next;
        }
        stamp += if generator.one_in(60) {
            generator.one_of([61_000, 700_000, 100_000_000])
        } else {
            generator.one_of([0, 1, 50])
        };
        let payload = Payload::Batch(commands);
        let entry = Entry { log_id: LogId::new(1, index), stamp, payload };
        log.push(entry.clone());
        let outcomes = state.apply_entries(vec![entry.clone()]).unwrap().outcomes.remove(0);
        for outcome in &outcomes {
            if let Outcome::Rejected(rejection) = outcome {
                coverage.cases.insert(format!("{rejection:?}"));
            }
        }
        check_limits(&state, first_level, coverage);
        if index % 10 == 0 {
            check_queues(&state);
        }
        steps.push((entry, outcomes, state.digest()));
    }
    steps
}

fn check_limits(state: &State, first_level: u32, coverage: &mut Coverage) {
    assert!(state.catalog.topics.len() <= SMALL.topics as usize);
    assert!(state.catalog.topics.queues() <= SMALL.queues + u32::from(first_level < LEVEL));
    assert!(state.catalog.topics.lite_topics() <= SMALL.lite_topics);
    assert!(state.catalog.lite.subscriptions() <= SMALL.lite_subscriptions);
    assert!(state.catalog.groups.len() <= SMALL.consumer_groups as usize);
    assert!(state.quotas().count() <= SMALL.quotas as usize);
    assert!(state.live_settings().count() <= SMALL.live_settings as usize);
    assert!(state.timers_pending() <= SMALL.timers);
    let shares = if state.level() >= TRANSACTION_SHARES { 2 } else { 1 };
    assert!(state.transactions.len() <= shares * SMALL.transactions as usize);
    let locks = Locks::load(&*state.core.kv).unwrap().held.len();
    assert!(locks <= SMALL.queue_locks);
    let reached = [
        state.groups_at_limit().next().is_some(),
        locks == SMALL.queue_locks,
        state.catalog.topics.queues() > SMALL.queues,
    ];
    coverage.cases.extend(
        STATES
            .iter()
            .zip(reached)
            .filter(|(_, is_reached)| *is_reached)
            .map(|(name, _)| (*name).to_owned()),
    );
}

/// Recounts each topic's references to the log, and runs the queries that assert their invariants.
fn check_queues(state: &State) {
    for topic in state.topics() {
        let name = topic.name();
        let halves = state.transactions(Some(name), false, 0, usize::MAX).len();
        let mut references = state.timers_pending_of(name) + halves as u64;
        let id = state.catalog.topics.id(name).unwrap();
        assert_eq!(state.transactions.count_of(id) as usize, halves, "{name}");
        assert!(halves <= SMALL.transactions as usize, "{name}");
        let mut copies = 0;
        for queue in topic.queues_from(QueueId(0)) {
            let held = topic.offsets(queue).unwrap();
            state.dead_letters.copies.visit(id, queue, &held, |_, _| copies += 1).unwrap();
            let local = topic.local_start(queue);
            for offset in (topic.any_head(queue).min.0..local.0).map(QueueOffset) {
                assert!(state.object_of(name, queue, offset).unwrap().is_some(), "{name} {offset}");
            }
            references += state.scan(name, queue, local, usize::MAX).unwrap().len() as u64;
            for (group, _) in state.groups() {
                let backlog = state.backlog(group, name, queue, state.log_time()).unwrap().unwrap();
                let sets = state.set_aside(group, name, queue).into_iter();
                let set_aside: Vec<_> =
                    sets.flat_map(|set| set.iter_from(QueueOffset(0))).collect();
                assert!(set_aside.iter().all(|offset| held.contains(offset)), "{name} {group}");

                let passed = set_aside.partition_point(|offset| *offset < backlog.progress.next);
                let undelivered =
                    (backlog.progress.next.max(held.start).0..held.end.0).map(QueueOffset);
                let for_others =
                    undelivered.filter(|offset| !state.is_for(group, name, queue, *offset)).count();
                assert_eq!(
                    backlog.lag() + for_others as u64,
                    backlog.progress.lag() + passed as u64
                );
            }
        }
        assert_eq!(state.copies_of(name).references, copies, "{name}");
        assert_eq!(state.retained_of(name).references, references, "{name}");
    }
}

/// Applies the log in random batches, with flushes and crashes.
fn replay(random: &mut StdRng, steps: &[Step]) {
    let mut kv = Arc::new(Memory::new());
    let mut state = open(&kv);
    loop {
        let next = state.applied().map_or(0, |id| usize::try_from(id.index.0).unwrap() + 1);
        let batch = &steps[next..steps.len().min(next + random.random_range(1..12))];
        let Some((last, _, digest)) = batch.last() else { return };
        let applied =
            state.apply_entries(batch.iter().map(|step| step.0.clone()).collect()).unwrap();
        for ((entry, expected, _), outcomes) in batch.iter().zip(&applied.outcomes) {
            assert_eq!(outcomes, expected, "entry {}", entry.log_id.index);
        }
        assert_eq!(state.digest(), *digest, "entries {next} to {}", last.log_id.index);
        if random.random_ratio(2, 3) {
            state.flush().unwrap();
        }
        if random.random_ratio(1, 3) {
            kv = Arc::new(kv.crashed());
            state = open(&kv);
        }
    }
}

fn describe(log: &[Entry]) -> String {
    let mut lines = Vec::new();
    for Entry { log_id, stamp, payload } in log {
        let Payload::Batch(commands) = payload else { continue };
        let commands = commands.iter().map(|command| Command::decode(command.bytes.clone()));
        lines.extend(commands.map(|command| format!("{} at {stamp}: {command:?}", log_id.index)));
    }
    lines.join("\n")
}

#[test]
fn no_log_panics_passes_a_limit_or_makes_replicas_diverge() {
    let logs = std::env::var("STATE_LOGS").map_or(LOGS, |count| count.parse().unwrap());
    let mut coverage = Coverage::default();
    let mut failed = Vec::new();
    for seed in 0..logs {
        let mut log = Vec::new();
        let run = std::panic::AssertUnwindSafe(|| {
            let random = &mut StdRng::seed_from_u64(seed);
            let steps = generate(random, &mut coverage, &mut log);
            replay(random, &steps);
        });
        if catch_unwind(run).is_err() {
            failed.push((seed, log));
        }
    }
    if let Some((seed, log)) = failed.iter().min_by_key(|(_, log)| log.len()) {
        panic!("{} logs failed; the shortest has seed {seed}:\n{}", failed.len(), describe(log));
    }
    let tags = (0..=u8::MAX).filter(|tag| level_of(*tag) <= LEVEL);
    assert_eq!(coverage.tags, tags.collect(), "the generator must know every command");
    let cases = REJECTIONS.iter().chain(&STATES);
    let missed: Vec<_> = cases.filter(|case| !coverage.cases.contains(**case)).collect();
    assert!(missed.is_empty(), "never reached: {missed:?}");
}
