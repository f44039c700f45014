//! The queues, consumer groups and clients of each workload.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::v2::MessageType;

use super::Protocol;
use crate::client::{PROBED_TOPIC, lite};
use crate::generator::{
    Administrator, Client, Committer, Consumer, Delays, Keys, Ledger, Member, OrderlyConsumer,
    Presence, Producer, Reader, Teller, Tenant, Visitor,
};
use crate::history::{Call, Group, Key, Queue, Workload};

/// Invisible time of receives: as short as brokers of runs are told to allow.
pub(super) const INVISIBLE_MS: u64 = 1_000;
/// How long a receive waits for a message.
const WAIT_MS: u64 = 200;
/// Of so many consumers one waits as long as official clients do.
const PATIENT: u32 = 3;
/// Members stop to come and go so long before the faults end, in ns: who has what can be judged five
/// seconds after that, while nothing is broken.
const SETTLE: u64 = 9_000_000_000;
/// Members of a group that come and go.
const MEMBERS: usize = 4;
/// One of those that share queues out crashes in runs that are at least so long, in ns.
const CRASHES_FROM: u64 = 90_000_000_000;
/// Queues of the topic that members share, at first and from half way on.
const QUEUES: u32 = 4;
const MORE_QUEUES: u32 = 6;

/// A topic to make before the run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Topic {
    pub name: String,
    pub queues: u32,
    pub accepts: MessageType,
}

/// Between two requests of an administrator: more of them on one setting than a search can order
/// are not judged.
const ADMINISTRATOR: Duration = Duration::from_millis(25);
/// Between two requests of a member that comes and goes.
const MEMBER: Duration = Duration::from_millis(10);
/// Users whose right comes and goes, and the time between two requests for one of them.
const TENANTS: u32 = 8;
const TENANT: Duration = Duration::from_millis(25);
/// Requests per second that one crowd of clients is for; more take more clients.
const CROWD_RATE: u64 = 1_000;
/// Crowds at most, of which the rate alone makes half.
pub(super) const CROWDS: u32 = 12;
/// Readers of a log, whatever the rate: each reads every message, so that more of them would take
/// the machine from those who write.
const READERS: u32 = 6;

/// How many times over the clients of a workload are needed for so many requests per second: each
/// of them has one under way at most.
pub(super) fn crowds(rate: u64) -> u32 {
    u32::try_from(rate / CROWD_RATE).unwrap_or(CROWDS).clamp(1, CROWDS / 2)
}

/// When a client asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// As the server lets it.
    Free,
    /// At its share of the rate; each of its requests leads to so many in all.
    Shared(u32),
    /// So long after the request before, on average, whatever the rate is.
    Every(Duration),
}

/// A client, and when it asks.
pub(super) struct Part {
    pub client: Box<dyn Client>,
    pub pace: Pace,
}

/// Everything of a run but the cluster.
#[derive(Default)]
pub(super) struct Shape {
    pub topics: Vec<Topic>,
    pub keys: Vec<Queue>,
    pub groups: Vec<Group>,
    pub parts: Vec<Part>,
    /// What gives topics more queues, which were not there at first.
    pub grown: Vec<Call>,
    /// Queues that are read from every replica at the end.
    pub read_to_end: Vec<Key>,
    /// What producers of transactions decided, where there are any.
    pub ledger: Option<Arc<Mutex<Ledger>>>,
    senders: u32,
    /// Until when some consumers wait long for a message, in ns.
    patient_until: u64,
}

/// What the shape depends on beside the workloads.
#[derive(Debug, Clone, Copy)]
pub(super) struct Frame<'a> {
    pub broker_name: &'a str,
    /// When faults and senders end, in ns.
    pub ends: u64,
    /// The wall clock at time 0.
    pub wall_start_ms: u64,
    /// How many times over the clients that can be many are there.
    pub crowds: u32,
    pub protocol: Protocol,
}

impl Shape {
    pub(super) fn of(workloads: &[Workload], frame: Frame<'_>) -> Self {
        let mut shape = Self { patient_until: frame.ends / 2, ..Self::default() };
        for workload in workloads {
            shape.add(*workload, frame);
        }
        shape
    }

    fn add(&mut self, workload: Workload, frame: Frame<'_>) {
        let crowds = frame.crowds;
        match workload {
            Workload::Queue => {
                let keys = self.topics_of("queue", 2, MessageType::Normal, frame);
                // Two groups acknowledge each message.
                self.producers(4 * crowds, 3, |sender| Producer::new(sender, keys));
                self.group("queue-audit", keys, |g| g.max_attempts = Some(3));
                self.group("queue-billing", keys, |_| {});
                for (name, poisoned) in [("queue-audit", true), ("queue-billing", false)] {
                    // One of them looks half way at what was given up: that stays where it is.
                    let looks = |nth| (nth == 0 && poisoned).then_some(frame.ends / 2);
                    self.consumers(3 * crowds, |nth| Consumer {
                        poisoned,
                        dead_letters_at: looks(nth),
                        ..consumer(name, keys)
                    });
                }
            }
            Workload::Log => {
                let keys = self.topics_of("log", 4, MessageType::Normal, frame);
                self.reads_to_end(keys);
                self.producers(8 * crowds, 1, |sender| Producer {
                    batches: true,
                    ..Producer::new(sender, keys)
                });
                self.paced((0..READERS).map(|_| Reader::new(keys)));
            }
            Workload::Offset => {
                let keys = self.topics_of("offset", 2, MessageType::Normal, frame);
                self.reads_to_end(keys);
                self.group("offset-billing", keys, |g| g.pulls = true);
                self.producers(2, 1, |sender| Producer {
                    batches: true,
                    ..Producer::new(sender, keys)
                });
                let committers = 4 * crowds;
                self.paced((0..committers).map(|nth| Committer {
                    bounded: true,
                    ..Committer::new("offset-billing", keys, nth, committers)
                }));
            }
            Workload::Fifo => {
                let keys = self.topics_of("fifo", 2, MessageType::Fifo, frame);
                self.group("fifo-audit", keys, |g| g.fifo = true);
                self.producers(4 * crowds, 2, |sender| Producer {
                    message_groups: 4,
                    ..Producer::new(sender, keys)
                });
                self.consumers_over(frame.protocol, 4 * crowds, || Consumer {
                    names_attempts: true,
                    ..consumer("fifo-audit", keys)
                });
            }
            Workload::Txn => {
                let keys = self.topics_of("txn", 1, MessageType::Transaction, frame);
                self.group("txn-audit", keys, |_| {});
                let ledger = Arc::new(Mutex::new(Ledger::default()));
                let tellers: Vec<Teller> =
                    (0..6 * crowds).map(|_| Teller::new(self.sender(), keys, &ledger)).collect();
                self.paced(tellers);
                self.consumers_over(frame.protocol, 3 * crowds, || consumer("txn-audit", keys));
                self.ledger = Some(ledger);
            }
            Workload::Delay => {
                let keys = self.topics_of("delay", 1, MessageType::Delay, frame);
                self.group("delay-audit", keys, |_| {});
                self.producers(3 * crowds, 2, |sender| Producer {
                    delays: Some(Delays { wall_start_ms: frame.wall_start_ms, ends: frame.ends }),
                    ..Producer::new(sender, keys)
                });
                self.consumers(3 * crowds, |_| consumer("delay-audit", keys));
            }
            Workload::Rebalance => self.rebalance(frame),
            Workload::Idem => {
                let keys = self.topics_of("idem", 2, MessageType::Normal, frame);
                self.reads_to_end(keys);
                self.group("idem-audit", keys, |_| {});
                self.producers(4 * crowds, 2, |sender| Producer {
                    again: true,
                    ..Producer::new(sender, keys)
                });
                self.consumers(2 * crowds, |_| consumer("idem-audit", keys));
                self.paced((0..2).map(|_| Reader { seeks: false, ..Reader::new(keys) }));
            }
            Workload::Broadcast => {
                let keys = self.topics_of("broadcast", 2, MessageType::Normal, frame);
                self.reads_to_end(keys);
                self.producers(2 * crowds, 1, |sender| Producer::new(sender, keys));
                self.paced((0..READERS).map(|_| Reader { seeks: false, ..Reader::new(keys) }));
            }
            Workload::Meta => {
                let keys = self.topics_of("meta", 1, MessageType::Normal, frame);
                // For what comes with a snapshot, and with the disk of another machine.
                self.reads_to_end(keys);
                // Some that move: else nobody sends while one node is down.
                self.producers(3, 1, |sender| Producer::new(sender, keys));
                self.every(
                    ADMINISTRATOR,
                    (1..=3).map(|number| Administrator {
                        conditions: false,
                        ..Administrator::new(number, "meta-0")
                    }),
                );
            }
            Workload::Acl => {
                let keys = self.topics_of("acl", 1, MessageType::Normal, frame);
                self.reads_to_end(keys);
                self.producers(3, 1, |sender| Producer::new(sender, keys));
                let (name, accepts) = (PROBED_TOPIC.to_owned(), MessageType::Normal);
                self.topics.push(Topic { name, queues: 1, accepts });
                self.every(TENANT, (0..TENANTS).map(Tenant::new));
            }
            Workload::Lite => self.lite(frame),
            Workload::Mix => {}
        }
    }

    /// A LITE topic whose lite topics stand for message groups, and a PRIORITY topic with a key for
    /// each priority.
    fn lite(&mut self, frame: Frame<'_>) {
        let crowds = frame.crowds;
        let keys = self.topics_of(lite::LITE, 1, MessageType::Lite, frame);
        self.group("lite-audit", keys, |g| g.fifo = true);
        self.producers(4 * crowds, 2, |sender| Producer {
            message_groups: lite::PER_SENDER,
            ..Producer::new(sender, keys)
        });
        self.consumers(4 * crowds, |_| Consumer {
            names_attempts: true,
            ..consumer("lite-audit", keys)
        });

        let (name, broker) = (format!("{}-0", lite::PRIORITY), frame.broker_name.to_owned());
        let keys =
            Keys { from: u32::try_from(self.keys.len()).expect("few queues"), count: QUEUES };
        self.keys.extend((0..QUEUES).map(|id| Queue {
            topic: name.clone(),
            broker: broker.clone(),
            id,
        }));
        self.topics.push(Topic { name, queues: QUEUES, accepts: MessageType::Priority });
        self.group("priority-audit", keys, |_| {});
        self.producers(2 * crowds, 2, |sender| Producer::new(sender, keys));
        self.consumers(2 * crowds, |_| consumer("priority-audit", keys));
    }

    /// One topic with queues that members share, and more of them half way.
    fn rebalance(&mut self, frame: Frame<'_>) {
        let from = u32::try_from(self.keys.len()).expect("few queues");
        let name = String::from("rebalance-0");
        let queue = |id| Queue { topic: name.clone(), broker: frame.broker_name.into(), id };
        self.keys.extend((0..MORE_QUEUES).map(queue));
        self.topics.push(Topic {
            name: name.clone(),
            queues: QUEUES,
            accepts: MessageType::Normal,
        });
        let (first, all) = (Keys { from, count: QUEUES }, Keys { from, count: MORE_QUEUES });
        self.grown.push(Call::Extend { key: from, from: QUEUES, to: MORE_QUEUES });
        self.reads_to_end(all);
        self.group("rebalance-billing", all, |g| {
            g.exclusive = true;
            g.pulls = true;
        });
        self.group("rebalance-audit", all, |_| {});
        self.producers(2, 2, |sender| Producer {
            grows: Some((frame.ends / 2, MORE_QUEUES)),
            ..Producer::new(sender, first)
        });
        let settles = frame.ends.saturating_sub(SETTLE);
        let crashes_at = Some(frame.ends / 3);
        let presence = |group: &str, nth, crashes_at: Option<u64>| Presence {
            stays: nth == 0,
            crashes_at: crashes_at.filter(|_| nth == MEMBERS - 1),
            ..Presence::new(group, &format!("{group}-{nth}"), settles)
        };
        // Nobody can tell who has what of a crashed member's queues for a while.
        let pulls_crash = crashes_at.filter(|_| CRASHES_FROM <= frame.ends);
        let members =
            (0..MEMBERS).map(|nth| Member::new(presence("rebalance-billing", nth, pulls_crash)));
        self.every(MEMBER, members);
        let visitors = (0..MEMBERS).map(|nth| Visitor {
            presence: presence("rebalance-audit", nth, crashes_at),
            consumer: consumer("rebalance-audit", all),
        });
        self.add_clients(Pace::Free, visitors);
    }

    /// Topics of one queue each: where a message goes is then known before it is sent.
    fn topics_of(
        &mut self,
        workload: &str,
        count: u32,
        accepts: MessageType,
        frame: Frame<'_>,
    ) -> Keys {
        let from = u32::try_from(self.keys.len()).expect("few queues");
        for nth in 0..count {
            let name = format!("{workload}-{nth}");
            let broker = frame.broker_name.to_owned();
            self.keys.push(Queue { topic: name.clone(), broker, id: 0 });
            self.topics.push(Topic { name, queues: 1, accepts });
        }
        Keys { from, count }
    }

    fn reads_to_end(&mut self, keys: Keys) {
        self.read_to_end.extend(keys.all());
    }

    fn group(&mut self, name: &str, keys: Keys, with: impl FnOnce(&mut Group)) {
        let mut group = Group { name: name.into(), keys: keys.all().collect(), ..Group::default() };
        with(&mut group);
        self.groups.push(group);
    }

    fn sender(&mut self) -> u32 {
        self.senders += 1;
        self.senders
    }

    fn producers(&mut self, count: u32, entails: u32, make: impl Fn(u32) -> Producer) {
        for _ in 0..count {
            let producer = make(self.sender());
            self.add_clients(Pace::Shared(entails), [producer]);
        }
    }

    fn consumers(&mut self, count: u32, make: impl Fn(u32) -> Consumer) {
        let patient_until = self.patient_until;
        self.add_clients(
            Pace::Free,
            (0..count).map(|nth| match nth % PATIENT {
                1 => Consumer { patient_until, ..make(nth) },
                _ => make(nth),
            }),
        );
    }

    /// Over remoting, orderly consumers of the same group and queues take their place.
    fn consumers_over(&mut self, protocol: Protocol, count: u32, make: impl Fn() -> Consumer) {
        match protocol {
            Protocol::Grpc => self.consumers(count, |_| make()),
            Protocol::Remoting => {
                let Consumer { group, keys, wait_ms, .. } = make();
                let orderly = (0..count).map(|_| OrderlyConsumer::new(&group, keys, wait_ms));
                self.add_clients(Pace::Free, orderly);
            }
        }
    }

    fn paced(&mut self, clients: impl IntoIterator<Item = impl Client + 'static>) {
        self.add_clients(Pace::Shared(1), clients);
    }

    fn every(&mut self, pace: Duration, clients: impl IntoIterator<Item = impl Client + 'static>) {
        self.add_clients(Pace::Every(pace), clients);
    }

    fn add_clients(
        &mut self,
        pace: Pace,
        clients: impl IntoIterator<Item = impl Client + 'static>,
    ) {
        let part = |client| Part { client: Box::new(client) as Box<dyn Client>, pace };
        self.parts.extend(clients.into_iter().map(part));
    }
}

fn consumer(group: &str, keys: Keys) -> Consumer {
    Consumer { invisible_ms: INVISIBLE_MS, wait_ms: WAIT_MS, ..Consumer::new(group, keys) }
}
