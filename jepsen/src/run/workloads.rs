//! The queues, consumer groups and clients of each workload.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::v2::MessageType;

use super::Protocol;
use crate::client::{PROBED_TOPIC, lite};
use crate::generator::{
    Administrator, Committer, Consumer, Delays, Generator, Keys, Ledger, Member, OrderlyConsumer,
    PopMember, Presence, Producer, Reader, Tenant, TransactionProducer,
};
use crate::history::{Call, Group, Key, Queue, Workload};

/// The invisible duration of receives, which is also the brokers' configured minimum.
pub(super) const INVISIBLE_MS: u64 = 1_000;
/// The long-poll timeout of receives.
const WAIT_MS: u64 = 200;
/// One consumer in this many long-polls for as long as official clients do.
const LONG_POLL_EVERY: u32 = 3;
/// Members stop joining and leaving this long before the faults end, in ns. The queue assignment
/// can be checked five seconds later, while no fault is active.
const SETTLE: u64 = 9_000_000_000;
const MEMBERS: usize = 4;
/// The minimum duration of a run in which a pulling member crashes, in ns.
const MIN_DURATION_FOR_CRASH: u64 = 90_000_000_000;
/// Queues of the `rebalance` topic, before and after it is extended halfway through the run.
const QUEUES: u32 = 4;
const MORE_QUEUES: u32 = 6;

/// A topic to create before the run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Topic {
    pub name: String,
    pub queues: u32,
    pub accepts: MessageType,
}

/// The interval between an administrator's operations. A register with more operations than the
/// linearizability search can order goes unchecked.
const ADMINISTRATOR_INTERVAL: Duration = Duration::from_millis(25);
/// The interval between a pulling member's operations.
const MEMBER_INTERVAL: Duration = Duration::from_millis(10);
/// The number of users in the `acl` workload, and the interval between each one's operations.
const TENANTS: u32 = 8;
const TENANT_INTERVAL: Duration = Duration::from_millis(25);
/// Requests per second that one set of clients (a crowd) can sustain.
const CROWD_RATE: u64 = 1_000;
/// The maximum of `--crowds`. The rate alone selects at most half of it.
pub(super) const CROWDS: u32 = 12;
/// Readers of a log, regardless of the rate. Each reads every message, so more would starve the
/// producers of CPU time.
const READERS: u32 = 6;

/// The client multiplier for a request rate. Each client has at most one request in flight.
pub(super) fn crowds(rate: u64) -> u32 {
    u32::try_from(rate / CROWD_RATE).unwrap_or(CROWDS).clamp(1, CROWDS / 2)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// As fast as the server responds.
    Free,
    /// At its share of the rate. The value is the total number of requests that each one causes.
    Shared(u32),
    /// At this mean interval, regardless of the rate.
    Every(Duration),
}

pub(super) struct PacedClient {
    pub client: Box<dyn Generator>,
    pub pace: Pace,
}

/// The topics, consumer groups and clients of a run.
#[derive(Default)]
pub(super) struct WorkloadSpec {
    pub topics: Vec<Topic>,
    pub keys: Vec<Queue>,
    pub groups: Vec<Group>,
    pub clients: Vec<PacedClient>,
    /// The operations that add queues to topics during the run.
    pub extensions: Vec<Call>,
    /// Queues that are read from every replica at the end.
    pub read_to_end: Vec<Key>,
    /// The producers' transaction decisions, in the `txn` workload.
    pub ledger: Option<Arc<Mutex<Ledger>>>,
    senders: u32,
    /// Until when some consumers use long polls, in ns.
    patient_until: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RunParams<'a> {
    pub broker_name: &'a str,
    /// When faults and sends end, in ns.
    pub ends: u64,
    /// The wall clock at time 0.
    pub wall_start_ms: u64,
    /// The multiplier for clients that scale with the rate.
    pub crowds: u32,
    pub protocol: Protocol,
}

impl WorkloadSpec {
    pub(super) fn of(workloads: &[Workload], params: RunParams<'_>) -> Self {
        let mut spec = Self { patient_until: params.ends / 2, ..Self::default() };
        for workload in workloads {
            spec.add(*workload, params);
        }
        spec
    }

    fn add(&mut self, workload: Workload, params: RunParams<'_>) {
        let crowds = params.crowds;
        match workload {
            Workload::Queue => {
                let keys = self.topics_of("queue", 2, MessageType::Normal, params);
                // Two groups acknowledge each message.
                self.producers(4 * crowds, 3, |sender| Producer::new(sender, keys));
                self.group("queue-audit", keys, |g| g.max_attempts = Some(3));
                self.group("queue-billing", keys, |_| {});
                for (name, poisoned) in [("queue-audit", true), ("queue-billing", false)] {
                    // One consumer reads the dead letters halfway, which must not remove them.
                    let dead_letters_at = |nth| (nth == 0 && poisoned).then_some(params.ends / 2);
                    self.consumers(3 * crowds, |nth| Consumer {
                        poisoned,
                        dead_letters_at: dead_letters_at(nth),
                        ..consumer(name, keys)
                    });
                }
            }
            Workload::Log => {
                let keys = self.topics_of("log", 4, MessageType::Normal, params);
                self.reads_to_end(keys);
                self.producers(8 * crowds, 1, |sender| Producer {
                    batches: true,
                    ..Producer::new(sender, keys)
                });
                self.paced((0..READERS).map(|_| Reader::new(keys)));
            }
            Workload::Offset => {
                let keys = self.topics_of("offset", 2, MessageType::Normal, params);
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
                let keys = self.topics_of("fifo", 2, MessageType::Fifo, params);
                self.group("fifo-audit", keys, |g| g.fifo = true);
                self.producers(4 * crowds, 2, |sender| Producer {
                    message_groups: 4,
                    ..Producer::new(sender, keys)
                });
                self.consumers_over(params.protocol, 4 * crowds, || Consumer {
                    names_attempts: true,
                    ..consumer("fifo-audit", keys)
                });
            }
            Workload::Txn => {
                let keys = self.topics_of("txn", 1, MessageType::Transaction, params);
                self.group("txn-audit", keys, |_| {});
                let ledger = Arc::new(Mutex::new(Ledger::default()));
                let tellers: Vec<TransactionProducer> = (0..6 * crowds)
                    .map(|_| TransactionProducer::new(self.sender(), keys, &ledger))
                    .collect();
                self.paced(tellers);
                self.consumers_over(params.protocol, 3 * crowds, || consumer("txn-audit", keys));
                self.ledger = Some(ledger);
            }
            Workload::Delay => {
                let keys = self.topics_of("delay", 1, MessageType::Delay, params);
                self.group("delay-audit", keys, |_| {});
                self.producers(3 * crowds, 2, |sender| Producer {
                    delays: Some(Delays { wall_start_ms: params.wall_start_ms, ends: params.ends }),
                    ..Producer::new(sender, keys)
                });
                self.consumers(3 * crowds, |_| consumer("delay-audit", keys));
            }
            Workload::Rebalance => self.rebalance(params),
            Workload::Idem => {
                let keys = self.topics_of("idem", 2, MessageType::Normal, params);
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
                let keys = self.topics_of("broadcast", 2, MessageType::Normal, params);
                self.reads_to_end(keys);
                self.producers(2 * crowds, 1, |sender| Producer::new(sender, keys));
                self.paced((0..READERS).map(|_| Reader { seeks: false, ..Reader::new(keys) }));
            }
            Workload::Meta => {
                let keys = self.topics_of("meta", 1, MessageType::Normal, params);
                // Checks the data of replicas restored from a snapshot or on a replaced disk.
                self.reads_to_end(keys);
                // Some producers must change nodes, or sends stop while one node is down.
                self.producers(3, 1, |sender| Producer::new(sender, keys));
                self.every(
                    ADMINISTRATOR_INTERVAL,
                    (1..=3).map(|number| Administrator {
                        conditions: false,
                        ..Administrator::new(number, "meta-0")
                    }),
                );
            }
            Workload::Acl => {
                let keys = self.topics_of("acl", 1, MessageType::Normal, params);
                self.reads_to_end(keys);
                self.producers(3, 1, |sender| Producer::new(sender, keys));
                let name = PROBED_TOPIC.to_owned();
                let accepts = MessageType::Normal;
                self.topics.push(Topic { name, queues: 1, accepts });
                self.every(TENANT_INTERVAL, (0..TENANTS).map(Tenant::new));
            }
            Workload::Lite => self.lite(params),
            Workload::Mix => {}
        }
    }

    /// A LITE topic whose lite topics stand for message groups, and a PRIORITY topic with a key for
    /// each priority.
    fn lite(&mut self, params: RunParams<'_>) {
        let crowds = params.crowds;
        let keys = self.topics_of(lite::LITE, 1, MessageType::Lite, params);
        self.group("lite-audit", keys, |g| g.fifo = true);
        self.producers(4 * crowds, 2, |sender| Producer {
            message_groups: lite::PER_SENDER,
            ..Producer::new(sender, keys)
        });
        self.consumers(4 * crowds, |_| Consumer {
            names_attempts: true,
            ..consumer("lite-audit", keys)
        });

        let name = format!("{}-0", lite::PRIORITY);
        let broker = params.broker_name.to_owned();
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

    /// One topic whose queues are assigned to members, and which is extended halfway.
    fn rebalance(&mut self, params: RunParams<'_>) {
        let from = u32::try_from(self.keys.len()).expect("few queues");
        let name = String::from("rebalance-0");
        let queue = |id| Queue { topic: name.clone(), broker: params.broker_name.into(), id };
        self.keys.extend((0..MORE_QUEUES).map(queue));
        self.topics.push(Topic {
            name: name.clone(),
            queues: QUEUES,
            accepts: MessageType::Normal,
        });
        let first = Keys { from, count: QUEUES };
        let all = Keys { from, count: MORE_QUEUES };
        self.extensions.push(Call::Extend { key: from, from: QUEUES, to: MORE_QUEUES });
        self.reads_to_end(all);
        self.group("rebalance-billing", all, |g| {
            g.exclusive = true;
            g.pulls = true;
        });
        self.group("rebalance-audit", all, |_| {});
        self.producers(2, 2, |sender| Producer {
            grows: Some((params.ends / 2, MORE_QUEUES)),
            ..Producer::new(sender, first)
        });
        let settles = params.ends.saturating_sub(SETTLE);
        let crashes_at = Some(params.ends / 3);
        let presence = |group: &str, nth, crashes_at: Option<u64>| Presence {
            stays: nth == 0,
            crashes_at: crashes_at.filter(|_| nth == MEMBERS - 1),
            ..Presence::new(group, &format!("{group}-{nth}"), settles)
        };
        // The assignment of a crashed member's queues is indeterminate for a while.
        let pulls_crash = crashes_at.filter(|_| MIN_DURATION_FOR_CRASH <= params.ends);
        let members =
            (0..MEMBERS).map(|nth| Member::new(presence("rebalance-billing", nth, pulls_crash)));
        self.every(MEMBER_INTERVAL, members);
        let visitors = (0..MEMBERS).map(|nth| PopMember {
            presence: presence("rebalance-audit", nth, crashes_at),
            consumer: consumer("rebalance-audit", all),
        });
        self.add_clients(Pace::Free, visitors);
    }

    /// Adds single-queue topics, so that a message's queue is known before it is sent.
    fn topics_of(
        &mut self,
        workload: &str,
        count: u32,
        accepts: MessageType,
        params: RunParams<'_>,
    ) -> Keys {
        let from = u32::try_from(self.keys.len()).expect("few queues");
        for nth in 0..count {
            let name = format!("{workload}-{nth}");
            let broker = params.broker_name.to_owned();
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

    fn producers(&mut self, count: u32, fan_out: u32, make: impl Fn(u32) -> Producer) {
        for _ in 0..count {
            let producer = make(self.sender());
            self.add_clients(Pace::Shared(fan_out), [producer]);
        }
    }

    fn consumers(&mut self, count: u32, make: impl Fn(u32) -> Consumer) {
        let patient_until = self.patient_until;
        self.add_clients(
            Pace::Free,
            (0..count).map(|nth| match nth % LONG_POLL_EVERY {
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

    fn paced(&mut self, clients: impl IntoIterator<Item = impl Generator + 'static>) {
        self.add_clients(Pace::Shared(1), clients);
    }

    fn every(
        &mut self,
        pace: Duration,
        clients: impl IntoIterator<Item = impl Generator + 'static>,
    ) {
        self.add_clients(Pace::Every(pace), clients);
    }

    fn add_clients(
        &mut self,
        pace: Pace,
        clients: impl IntoIterator<Item = impl Generator + 'static>,
    ) {
        let part = |client| PacedClient { client: Box::new(client) as Box<dyn Generator>, pace };
        self.clients.extend(clients.into_iter().map(part));
    }
}

fn consumer(group: &str, keys: Keys) -> Consumer {
    Consumer { invisible_ms: INVISIBLE_MS, wait_ms: WAIT_MS, ..Consumer::new(group, keys) }
}
