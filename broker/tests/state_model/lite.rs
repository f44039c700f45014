//! Lite topics against a naive model: sends, subscriptions, ordered delivery and expiry.

use std::collections::{BTreeMap, BTreeSet};

use broker_state::machine::{
    Ack, AckOutcome, Append, AppendResult, Attributes, ChangeInvisible, Command, FifoFresh,
    FifoPick, FifoRedelivery, Granted, Handle, LiteAction, LiteCommand, LiteRejection, LiteStart,
    NewMessage, Outcome, PopFifo, PutTopic, Rejection, SyncLite, TopicConfig,
};
use bytes::Bytes;
use commitlog::position::{LogId, LogOffset};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use proto::lite::{FIRST_QUEUE, GroupAttributes, LiteTopic, TopicAttributes};
use proto::{QueueId, QueueOffset, Timestamp, v2};
use raft::{Entry, Payload};

use crate::model::Model;
use crate::replica::{self, Replica};
use crate::steps::{CLIENTS, Log, client, group, topic};

const NAMES: usize = 4;
const TOPIC_QUOTA: u32 = 3;
const CLIENT_QUOTA: u32 = 3;
const INVISIBLE_MS: u64 = 100;
const BODY: &[u8] = b"body";

#[derive(Debug, Clone)]
enum Step {
    Send {
        name: usize,
        count: usize,
    },
    Sync {
        client: usize,
        action: LiteAction,
        names: BTreeSet<usize>,
    },
    /// Proposed whether or not the client may have the messages.
    Receive {
        client: usize,
        name: usize,
        count: usize,
    },
    Ack {
        name: usize,
    },
    Suspend {
        name: usize,
    },
    Expire {
        idle_ms: u64,
    },
    Configure {
        exclusive: bool,
        reset_on_takeover: bool,
        reset_on_unsubscribe: bool,
    },
    Wait {
        ms: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let start = prop_oneof![
        Just(LiteStart::Committed),
        (0..6_u64).prop_map(LiteStart::Offset),
        (0..3_u64).prop_map(LiteStart::Back),
        (0..2000_u64).prop_map(|ms| LiteStart::Time(Timestamp(ms))),
    ];
    let action = prop_oneof![
        6 => start.prop_map(LiteAction::Add),
        2 => Just(LiteAction::Remove),
        2 => Just(LiteAction::Replace),
        1 => Just(LiteAction::Clear),
    ];
    let names = prop::collection::btree_set(0..NAMES, 0..=NAMES);
    let clients = 0..CLIENTS.len();
    prop_oneof![
        6 => (0..NAMES, 1..4_usize).prop_map(|(name, count)| Step::Send { name, count }),
        4 => (clients.clone(), action, names)
            .prop_map(|(client, action, names)| Step::Sync { client, action, names }),
        10 => (clients, 0..NAMES, 1..4_usize)
            .prop_map(|(client, name, count)| Step::Receive { client, name, count }),
        5 => (0..NAMES).prop_map(|name| Step::Ack { name }),
        2 => (0..NAMES).prop_map(|name| Step::Suspend { name }),
        1 => (50..300_u64).prop_map(|idle_ms| Step::Expire { idle_ms }),
        1 => any::<[bool; 3]>().prop_map(|[exclusive, reset_on_takeover, reset_on_unsubscribe]| {
            Step::Configure { exclusive, reset_on_takeover, reset_on_unsubscribe }
        }),
        4 => (1..150_u64).prop_map(|ms| Step::Wait { ms }),
    ]
}

fn lite(name: usize) -> LiteTopic {
    format!("session-{name}").parse().unwrap()
}

#[derive(Debug)]
struct Held {
    offset: u64,
    delivery: u64,
    due: u64,
    attempt: u32,
    suspended: bool,
}

#[derive(Debug, Default)]
struct Lite {
    queue: QueueId,
    /// The position and the time of each message.
    messages: Vec<(u64, u64)>,
    next: Option<u64>,
    held: Vec<Held>,
}

/// The model, and the log that it writes.
#[derive(Debug, Default)]
struct World {
    entries: Vec<Entry>,
    outcomes: Vec<Vec<Outcome>>,
    now: u64,
    created: u32,
    topics: BTreeMap<usize, Lite>,
    attributes: GroupAttributes,
    /// Name and client.
    subscriptions: BTreeSet<(usize, usize)>,
}

impl World {
    fn of(steps: &[Step]) -> Self {
        let mut world = Self::default();
        let config = TopicConfig {
            queues: 1,
            permission: v2::Permission::ReadWrite,
            accepts: vec![v2::MessageType::Lite],
            placement: vec![("broker-a".parse().unwrap(), 1)],
            version: 1,
        };
        world.log(&Command::PutTopic(PutTopic { topic: topic(0), config, create_only: false }));
        world.outcomes.push(vec![Outcome::TopicPut { created: true, version: 1 }]);
        world.put(Attributes::Topic(
            topic(0),
            TopicAttributes { expiration_s: 0, quota: TOPIC_QUOTA },
        ));
        world.run(&Step::Configure {
            exclusive: false,
            reset_on_takeover: false,
            reset_on_unsubscribe: false,
        });
        steps.iter().for_each(|step| world.run(step));
        world
    }

    /// Adds an entry. Returns the id of its deliveries, and where it ends.
    fn log(&mut self, command: &Command) -> (u64, u64) {
        let index = self.entries.len() as u64;
        let bytes = Bytes::from(command.encode().concat());
        assert_eq!(Command::decode(bytes.clone()).as_ref(), Ok(command));
        let position = LogOffset(index * 1000);
        let len = bytes.len() as u64;
        let payload = Payload::Batch(vec![raft::Command { position, bytes }]);
        self.entries.push(Entry { log_id: LogId::new(1, index), stamp: self.now, payload });
        (index << 20, position.0 + len)
    }

    fn put(&mut self, attributes: Attributes) {
        self.log(&Command::Lite(LiteCommand::PutAttributes { version: 1, attributes }));
        self.outcomes.push(vec![Outcome::Done]);
    }

    fn run(&mut self, step: &Step) {
        let outcome = match *step {
            Step::Wait { ms } => return self.now += ms,
            Step::Configure { exclusive, reset_on_takeover, reset_on_unsubscribe } => {
                self.attributes = GroupAttributes {
                    bind_topic: Some(topic(0)),
                    exclusive,
                    reset_on_takeover,
                    reset_on_unsubscribe,
                    client_quota: CLIENT_QUOTA,
                    priority_factor: 100,
                };
                return self.put(Attributes::Group(group(0), self.attributes.clone()));
            }
            Step::Send { name, count } => Some(self.send(name, count)),
            Step::Sync { client, action, ref names } => Some(self.sync(client, action, names)),
            Step::Receive { client, name, count } => self.receive(client, name, count),
            Step::Ack { name } => self.settle(name, false),
            Step::Suspend { name } => self.settle(name, true),
            Step::Expire { idle_ms } => {
                let before = self.now.saturating_sub(idle_ms);
                let queues = self.topics.values().map(|lite| lite.queue).collect();
                let idle_before = Timestamp(before);
                self.log(&Command::Lite(LiteCommand::Expire {
                    topic: topic(0),
                    queues,
                    idle_before,
                }));
                self.topics.retain(|_, lite| lite.messages.last().unwrap().1 >= before);
                Some(Outcome::Done)
            }
        };
        self.outcomes.extend(outcome.map(|outcome| vec![outcome]));
    }

    fn send(&mut self, name: usize, count: usize) -> Outcome {
        let message =
            NewMessage { tag_hash: 0, key_hashes: vec![], dedupe: None, bytes: BODY.into() };
        let append = Append { topic: topic(0), queue: QueueId(0), messages: vec![message; count] };
        let (_, end) =
            self.log(&Command::Lite(LiteCommand::Append { lite_topic: lite(name), append }));
        if !self.topics.contains_key(&name) {
            if self.topics.len() == TOPIC_QUOTA as usize {
                return Outcome::Rejected(Rejection::Lite(LiteRejection::TopicQuota {
                    max: TOPIC_QUOTA,
                }));
            }
            self.topics.insert(
                name,
                Lite { queue: QueueId(FIRST_QUEUE.0 + self.created), ..Lite::default() },
            );
            self.created += 1;
        }
        let lite = self.topics.get_mut(&name).unwrap();
        let placed = (1..=count).rev().map(|from_end| {
            let offset = QueueOffset(lite.messages.len() as u64);
            lite.messages.push((end - (from_end * BODY.len()) as u64, self.now));
            AppendResult { queue: lite.queue, offset, repeated: false }
        });
        Outcome::Appended { stamp: Timestamp(self.now), messages: placed.collect() }
    }

    fn sync(&mut self, me: usize, action: LiteAction, names: &BTreeSet<usize>) -> Outcome {
        let lite_topics = names.iter().copied().map(lite).collect();
        let sync =
            SyncLite { group: group(0), topic: topic(0), client: client(me), action, lite_topics };
        self.log(&Command::Lite(LiteCommand::Sync(sync)));
        let mut after = self.subscriptions.clone();
        let mut revoked = vec![];
        let mut seeks = vec![];
        let GroupAttributes { exclusive, reset_on_takeover, reset_on_unsubscribe, .. } =
            self.attributes;
        for name in 0..NAMES {
            let has = after.contains(&(name, me));
            let others: Vec<_> =
                (0..CLIENTS.len()).filter(|other| after.contains(&(name, *other))).collect();
            match (action, names.contains(&name), has) {
                (LiteAction::Add(start), true, false) => {
                    for other in others.into_iter().filter(|_| exclusive) {
                        after.remove(&(name, other));
                        revoked.push((client(other), lite(name)));
                        seeks.extend(reset_on_takeover.then_some((name, LiteStart::Offset(0))));
                    }
                    after.insert((name, me));
                    seeks.push((name, start));
                }
                (LiteAction::Replace, true, false) if exclusive && !others.is_empty() => {
                    revoked.push((client(me), lite(name)));
                }
                (LiteAction::Replace, true, false) => after.extend([(name, me)]),
                (LiteAction::Remove, true, true) => {
                    after.remove(&(name, me));
                    seeks.extend(reset_on_unsubscribe.then_some((name, LiteStart::Offset(0))));
                }
                (LiteAction::Replace, false, _) | (LiteAction::Clear, ..) => {
                    after.remove(&(name, me));
                }
                _ => {}
            }
        }
        if after.iter().filter(|(_, client)| *client == me).count() > CLIENT_QUOTA as usize {
            return Outcome::Rejected(Rejection::Lite(LiteRejection::ClientQuota {
                max: CLIENT_QUOTA,
            }));
        }
        self.subscriptions = after;
        for (name, start) in seeks {
            let Some(lite) = self.topics.get_mut(&name) else { continue };
            let end = lite.messages.len() as u64;
            lite.next = Some(match start {
                LiteStart::Committed => continue,
                LiteStart::Offset(offset) => offset.min(end),
                LiteStart::Back(count) => {
                    let committed = lite.held.first().map(|held| held.offset).or(lite.next);
                    committed.unwrap_or(end).saturating_sub(count)
                }
                LiteStart::Time(time) => {
                    lite.messages.iter().filter(|(_, at)| *at < time.0).count() as u64
                }
            });
            lite.held.clear();
        }
        Outcome::LiteSynced { revoked }
    }

    fn receive(&mut self, me: usize, name: usize, count: usize) -> Option<Outcome> {
        let lite = self.topics.get(&name)?;
        let from = lite.next.unwrap_or(0);
        let to = if lite.held.is_empty() {
            (from + count as u64).min(lite.messages.len() as u64)
        } else {
            from
        };
        let again = lite.held.iter().take(count);
        let pick = FifoPick {
            queue: lite.queue,
            from: QueueOffset(from),
            to: QueueOffset(to),
            again: again
                .map(|delivery| FifoRedelivery {
                    offset: QueueOffset(delivery.offset),
                    delivery: delivery.delivery,
                    block: 0,
                })
                .collect(),
            fresh: (from..to)
                .map(|at| FifoFresh { offset: QueueOffset(at), block: 0, deliver: true })
                .collect(),
        };
        let (delivery, _) = self.log(&Command::PopFifo(PopFifo {
            group: group(0),
            topic: topic(0),
            client: client(me),
            auto_renew: false,
            invisible_ms: INVISIBLE_MS,
            attempt_id: None,
            picks: vec![pick],
        }));
        let now = self.now;
        let due = self.now + INVISIBLE_MS;
        let lite = self.topics.get_mut(&name)?;
        if !self.subscriptions.contains(&(name, me)) || lite.held.iter().any(|held| now < held.due)
        {
            return Some(Outcome::Popped { granted: vec![] });
        }
        lite.next = if from < to { Some(to) } else { lite.next };
        lite.held.extend((from..to).map(|offset| Held {
            offset,
            delivery,
            due,
            attempt: 0,
            suspended: false,
        }));
        let granted = lite.held.iter_mut().take(count).enumerate().map(|(nth, held)| {
            // Only the first message counts as attempted.
            let before = held.attempt;
            let attempt = if nth == 0 && !held.suspended { before + 1 } else { before.max(1) };
            *held = Held { offset: held.offset, delivery, due, attempt, suspended: false };
            Granted {
                queue: lite.queue,
                offset: QueueOffset(held.offset),
                position: LogOffset(lite.messages[usize::try_from(held.offset).unwrap()].0),
                len: u32::try_from(BODY.len()).unwrap(),
                attempt,
                before,
                repeated: false,
                since: Timestamp(now),
                delivery,
                due: Timestamp(due),
            }
        });
        Some(Outcome::Popped { granted: granted.collect() })
    }

    /// Acknowledges or suspends the first in-flight message, unless its delivery has expired.
    fn settle(&mut self, name: usize, suspend: bool) -> Option<Outcome> {
        let lite = self.topics.get_mut(&name)?;
        let held = lite.held.first_mut().filter(|held| self.now < held.due)?;
        let handle =
            Handle { queue: lite.queue, offset: QueueOffset(held.offset), delivery: held.delivery };
        let group = group(0);
        let topic = topic(0);
        let (command, outcome) = if suspend {
            held.due = self.now + 10;
            held.suspended = true;
            let change = ChangeInvisible { group, topic, handle, invisible_ms: 10 };
            (
                Command::Lite(LiteCommand::Suspend(change)),
                Outcome::InvisibleChanged { due: Timestamp(held.due) },
            )
        } else {
            lite.held.remove(0);
            (
                Command::Ack(Ack { group, topic, handles: vec![handle] }),
                Outcome::Acked(vec![AckOutcome::Acked]),
            )
        };
        self.log(&command);
        Some(outcome)
    }

    fn check(&self, replica: &Replica<'_>) {
        let state = replica.state();
        for name in 0..NAMES {
            let queue = state.lite_queue(&topic(0), &lite(name));
            assert_eq!(queue, self.topics.get(&name).map(|lite| lite.queue));
        }
        for lite in self.topics.values() {
            let lag = lite.messages.len() as u64 - lite.next.unwrap_or(0) + lite.held.len() as u64;
            assert_eq!(state.progress(&group(0), &topic(0), lite.queue).unwrap().lag(), lag);
        }
        let messages: usize = self.topics.values().map(|lite| lite.messages.len()).sum();
        assert_eq!(
            state.retention_stats().messages,
            messages as u64,
            "the log is retained for these alone"
        );
        for me in 0..CLIENTS.len() {
            let names = self
                .subscriptions
                .iter()
                .filter(|subscription| subscription.1 == me)
                .map(|subscription| lite(subscription.0));
            let found =
                state.lite_subscriptions(&group(0), &client(me)).cloned().unwrap_or_default();
            assert_eq!(found, names.collect::<BTreeSet<_>>());
        }
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 1..120)
}

proptest! {
    #![proptest_config(crate::config(200))]

    #[test]
    fn lite_topics_behave_like_the_model(
        steps in steps(),
        events in prop::collection::vec(replica::event(), 1..30),
    ) {
        let world = World::of(&steps);
        let entries = world.entries.clone();
        let outcomes = world.outcomes.clone();
        let log = Log { entries, outcomes, model: Model::default(), stamp: world.now };
        let mut plain = Replica::in_memory(&log);
        let mut other = Replica::in_memory(&log);
        plain.run(&[]);
        other.run(&events);
        world.check(&other);
        prop_assert_eq!(other.digest(), plain.digest());
    }
}

#[test]
fn the_logs_redeliver_revoke_expire_and_reach_quotas() {
    let mut runner = TestRunner::deterministic();
    let mut reached = [0; 5];
    for _ in 0..200 {
        let world = World::of(&steps().new_tree(&mut runner).unwrap().current());
        reached[0] += world.created as usize - world.topics.len();
        for outcome in world.outcomes.iter().flatten() {
            match outcome {
                Outcome::Popped { granted } => {
                    reached[1] += granted.iter().filter(|delivery| delivery.attempt > 1).count();
                }
                Outcome::LiteSynced { revoked } => reached[2] += revoked.len(),
                Outcome::Rejected(Rejection::Lite(_)) => reached[3] += 1,
                Outcome::InvisibleChanged { .. } => reached[4] += 1,
                _ => {}
            }
        }
    }
    assert!(reached.iter().all(|count| *count >= 20), "{reached:?}");
}
