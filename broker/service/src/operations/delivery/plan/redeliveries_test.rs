//! Searches for redeliveries among thousands that cannot be read.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use proto::{QueueId, QueueOffset, Timestamp};

use super::redeliveries::{Found, PAUSE, Readiness, Search, Sweeps, WINDOW};
use crate::machine::apply::script::{Script, group, message, pick, pop, topic};
use crate::machine::{Command, DueDelivery, FifoFresh, FifoPick, GroupConfig, PopFifo, PutGroup};

const MESSAGES: u64 = 4000;
const BATCH: usize = 8;
const LATER: Timestamp = Timestamp(10_000_000);

fn with_messages() -> Script {
    let mut script = Script::with_queues(1);
    for _ in 0..MESSAGES / 100 {
        script.appends(0, &vec![message("m"); 100]);
    }
    script
}

fn unordered() -> Script {
    let mut script = with_messages();
    for first in (0..MESSAGES).step_by(100) {
        let offsets = Vec::from_iter(first..first + 100);
        script.pops(pop("worker", vec![pick(0, first..first + 100, &offsets)]));
    }
    script
}

/// Each message has a message group of its own.
fn ordered() -> Script {
    let mut script = with_messages();
    let config = GroupConfig { fifo: true, ..GroupConfig::default() };
    script.execute(Command::PutGroup(PutGroup { group: group(), config }));

    for first in (0..MESSAGES).step_by(100) {
        let queue = QueueId(0);
        let from = QueueOffset(first);
        let to = QueueOffset(first + 100);
        let fresh = (from.0..to.0).map(QueueOffset);
        let fresh = fresh.map(|offset| FifoFresh { offset, block: offset.0, deliver: true });

        script.execute(Command::PopFifo(PopFifo {
            group: group(),
            topic: topic(),
            client: "worker".parse().unwrap(),
            auto_renew: false,
            invisible_ms: 60_000,
            attempt_id: None,
            picks: vec![FifoPick { queue, from, to, again: Vec::new(), fresh: fresh.collect() }],
        }));
    }
    script
}

struct Consumer {
    script: Script,
    sweeps: Sweeps,
    by_priority: bool,
    readable: BTreeSet<u64>,
}

impl Consumer {
    fn new(script: Script, readable: impl IntoIterator<Item = u64>) -> Self {
        let readable = readable.into_iter().collect();
        Self { script, sweeps: Sweeps::default(), by_priority: false, readable }
    }

    /// Also returns the number of messages that it has examined.
    fn search(&self, now: Timestamp) -> (Found, usize) {
        let examined = Cell::new(0);
        let readiness = |due: &DueDelivery| {
            examined.set(examined.get() + 1);
            let is_readable = self.readable.contains(&due.offset.0);
            if is_readable { Readiness::Ready } else { Readiness::Unavailable }
        };

        let search = Search {
            state: &self.script.state,
            group: &group(),
            topic: &topic(),
            now,
            most: BATCH,
            by_priority: self.by_priority,
            readiness: &readiness,
        };
        let found = search.run(&self.sweeps);
        assert!(examined.get() <= 2 * WINDOW + BATCH, "{} were examined", examined.get());
        (found, examined.get())
    }
}

#[test]
fn one_sweep_finds_every_readable_message_once() {
    for (script, by_priority) in [(unordered(), false), (unordered(), true), (ordered(), false)] {
        let expected = Vec::from_iter([3, 511, 512, 1023].into_iter().chain(3970..MESSAGES));
        let mut consumer = Consumer { by_priority, ..Consumer::new(script, expected.clone()) };

        let mut received = Vec::new();
        for _ in 0..MESSAGES / WINDOW as u64 + 8 {
            for due in consumer.search(LATER).0.ready {
                consumer.readable.remove(&due.offset.0);
                received.push(due.offset.0);
            }
        }
        assert_eq!(received, expected);
    }
}

#[test]
fn a_sweep_that_finds_nothing_pauses() {
    let consumer = Consumer::new(unordered(), []);
    let searches = (0..100).take_while(|_| consumer.search(LATER).0.is_sweeping).count();
    assert_eq!(searches as u64, MESSAGES / WINDOW as u64);

    assert_eq!(consumer.search(LATER).1, WINDOW);
    assert!(consumer.search(LATER.plus(PAUSE)).0.is_sweeping);
}

#[test]
fn messages_that_stay_ready_do_not_hide_later_ones() {
    let consumer = Consumer::new(unordered(), (1000..1020).chain([3000]));

    let mut times = (0..100).map(|step| LATER.plus(Duration::from_millis(100) * step));
    let has_last = |found: Found| found.ready.iter().any(|due| due.offset.0 == 3000);
    assert!(times.any(|now| has_last(consumer.search(now).0)));
}
