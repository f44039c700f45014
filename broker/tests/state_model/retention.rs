//! The model for retention: references recounted from scratch, message relocation and transaction
//! expiry.

use std::collections::BTreeMap;

use broker_state::machine::{
    Command, ExpireTransactions, Outcome, Reference, ReferenceCursor, Relocate, RelocatedMessage,
    State, TimerId,
};
use bytes::Bytes;
use commitlog::position::LogOffset;
use proptest::prelude::*;
use proptest::sample::Index;
use proto::{QueueId, Timestamp, Topic};

use crate::model::{ApplyContext, Model};
use crate::steps::Log;

/// Two entries of the log are in one segment.
pub(crate) const SEGMENT: u64 = 2_000_000;

/// A reference to a message, with the message's topic, position and length.
#[derive(Debug, Clone)]
pub(crate) struct LiveReference {
    pub(crate) reference: Reference,
    pub(crate) topic: Topic,
    pub(crate) position: u64,
    pub(crate) len: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum Step {
    Relocate {
        which: Vec<Index>,
        /// Relocate everything in the oldest segment instead.
        oldest: bool,
        /// Use a wrong source position.
        wrong: bool,
    },
    ExpireTransactions {
        which: Vec<Index>,
    },
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let which = || prop::collection::vec(any::<Index>(), 1..6);
    prop_oneof![
        4 => (which(), any::<bool>(), prop::bool::weighted(0.1))
            .prop_map(|(which, oldest, wrong)| Step::Relocate { which, oldest, wrong }),
        1 => which().prop_map(|which| Step::ExpireTransactions { which }),
    ]
}

pub(crate) fn resolve(step: &Step, model: &Model) -> Command {
    match step {
        Step::Relocate { which, oldest, wrong } => {
            let all = model.live();
            let first = all.iter().map(|live| live.position / SEGMENT).min();
            let chosen: Vec<&LiveReference> = match (all.is_empty(), oldest) {
                (true, _) => vec![],
                (false, true) => {
                    all.iter().filter(|live| Some(live.position / SEGMENT) == first).collect()
                }
                (false, false) => which.iter().map(|which| &all[which.index(all.len())]).collect(),
            };
            let mut bodies: BTreeMap<(u64, u64), Vec<Reference>> = BTreeMap::new();
            for live in chosen {
                bodies.entry((live.position, live.len)).or_default().push(live.reference.clone());
            }
            let messages = bodies.into_iter().map(|((from, len), references)| RelocatedMessage {
                from: LogOffset(from + u64::from(*wrong)),
                references,
                bytes: Bytes::from(vec![b'x'; usize::try_from(len).unwrap()]),
            });
            Command::Relocate(Relocate { messages: messages.collect() })
        }
        Step::ExpireTransactions { which } => Command::ExpireTransactions(ExpireTransactions {
            transactions: which.iter().map(|which| model.transactions.some(which, false)).collect(),
        }),
    }
}

impl Model {
    /// All live references.
    pub(crate) fn live(&self) -> Vec<LiveReference> {
        let mut all = vec![];
        for (topic, known) in &self.topics {
            let readable = known.queues[..known.readable as usize].iter();
            for (queue, entries) in (0..).map(QueueId).zip(readable) {
                let min = self.min_of(topic, queue);
                all.extend(entries.iter().filter(|entry| min <= entry.offset.0).map(|entry| {
                    let reference =
                        Reference::Entry { topic: topic.clone(), queue, offset: entry.offset };
                    let position = entry.position.0;
                    let len = entry.len.into();
                    LiveReference { reference, topic: topic.clone(), position, len }
                }));
            }
        }
        all.extend(self.live_timers());
        all.extend(self.transactions.live());
        all
    }

    pub(crate) fn relocate(&mut self, at: ApplyContext, c: &Relocate) -> Outcome {
        let mut references = 0;
        let mut bytes = 0;
        for (number, message) in c.messages.iter().enumerate() {
            let rest: u64 = c.messages[number..].iter().map(|m| m.bytes.len() as u64).sum();
            let from = message.from.0;
            let to = at.end - rest;
            let mut moved = 0;
            for reference in &message.references {
                moved += u32::from(self.relocate_one(reference, from, to));
            }
            references += moved;
            if moved > 0 {
                bytes += message.bytes.len() as u64;
            }
        }
        self.carried += bytes;
        Outcome::Carried { references, bytes }
    }

    /// Moves the reference if it pointed to `from`, and returns whether it did.
    fn relocate_one(&mut self, reference: &Reference, from: u64, to: u64) -> bool {
        let pointed = |live: &LiveReference| live.reference == *reference && live.position == from;
        if !self.live().iter().any(pointed) {
            return false;
        }
        match reference {
            Reference::Entry { topic, queue, offset } => {
                let queue = &mut self.topics.get_mut(topic).unwrap().queues[queue.0 as usize];
                let entry = &mut queue[usize::try_from(offset.0).unwrap()];
                entry.position = LogOffset(to);
            }
            Reference::Timer(TimerId { number, .. }) => self.relocate_timer(*number, to),
            Reference::Half(number) => self.transactions.relocate(*number, to),
        }
        true
    }

    pub(crate) fn expire_transactions(&mut self, c: &ExpireTransactions) -> Outcome {
        let count = c.transactions.iter().filter(|n| self.transactions.expire(**n)).count();
        Outcome::TransactionsExpired { count: u32::try_from(count).unwrap() }
    }
}

/// Checks the state's incremental reference counts against a full count.
pub(crate) fn check(state: &State, log: &Log) {
    let model = &log.model;
    let all = model.live();
    let mut segments: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    let mut topics: BTreeMap<&Topic, (u64, u64)> = BTreeMap::new();
    for live in &all {
        let base = live.position / SEGMENT * SEGMENT;
        for sum in [segments.entry(base).or_default(), topics.entry(&live.topic).or_default()] {
            *sum = (sum.0 + 1, sum.1 + live.len);
        }
    }
    let counted = state.live_segments().map(|(base, live)| (base.0, (live.references, live.bytes)));
    assert_eq!(counted.collect::<BTreeMap<_, _>>(), segments);
    for topic in model.topics.keys() {
        let counted = state.retained_of(topic);
        let expected = topics.get(topic).copied().unwrap_or_default();
        assert_eq!((counted.references, counted.bytes), expected, "{topic}");
    }
    let ends = log.entries.iter().filter_map(|entry| match &entry.payload {
        raft::Payload::Batch(commands) => commands.last(),
        raft::Payload::Blank | raft::Payload::Membership(_) => None,
    });
    let end = ends.last().map_or(0, |last| last.position.0 + last.bytes.len() as u64);
    let end = end / SEGMENT * SEGMENT;
    let floor = segments.keys().next().copied().unwrap_or(end);
    let kept = state.retention_stats();
    assert_eq!((state.floor().0, kept.end.0), (floor, end));
    assert_eq!(kept.carried_bytes, model.carried);
    check_walks(state, &all, segments.keys());
}

/// Checks that a scan of a segment finds every reference exactly once.
fn check_walks<'a>(state: &State, all: &[LiveReference], segments: impl Iterator<Item = &'a u64>) {
    for base in segments {
        let mut found = vec![];
        let mut walk = ReferenceCursor::BEGIN;
        while walk != ReferenceCursor::Done {
            let (some, next) = state.references_in(LogOffset(*base), walk, 3).unwrap();
            assert!(walk < next, "{walk:?} goes on to {next:?}");
            found.extend(some.into_iter().map(|l| (l.position.0, u64::from(l.len), l.reference)));
            walk = next;
        }
        let in_it = all.iter().filter(|live| live.position / SEGMENT * SEGMENT == *base);
        let mut expected: Vec<_> =
            in_it.map(|live| (live.position, live.len, live.reference.clone())).collect();
        let key = |(position, _, reference): &(u64, u64, Reference)| {
            (*position, format!("{reference:?}"))
        };
        found.sort_by_key(key);
        expected.sort_by_key(key);
        assert_eq!(found, expected);
    }
}

/// A timer's id.
pub(crate) fn timer_id(due: u64, number: u64) -> Reference {
    Reference::Timer(TimerId { due: Timestamp(due), number })
}
