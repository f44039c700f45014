//! The topics and consumer groups of the mixed run.

use anyhow::Result;

use crate::operator::consumer::{Consumer, Presence};
use crate::operator::failures::MAX_RETRIES;
use crate::operator::history::{Action, Event, Mode};
use crate::operator::ledger::Entry;
use crate::operator::mqadmin::Mqadmin;
use crate::operator::queues::{FIRST, SECOND};
use crate::operator::stage::Stage;

/// The initial number of queues of a topic in each of its broker groups.
pub(super) const QUEUES: u32 = 2;
pub(super) const KEY_PROPERTY: &str = "item";
/// A consumer group with a filter subscribes to the first.
pub(super) const TAGS: [&str; 2] = ["red", "blue"];

/// Longer than the longest run.
const DEDUP_WINDOW: &str = "2h";
/// The retention time of [`METRICS`]: shorter than a round, and longer than the final read.
const RETENTION_MS: u64 = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DedupKey {
    Id,
    Keys,
    Property,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    message_type: &'static str,
    pub(super) key: DedupKey,
    /// The broker groups on which it is created.
    pub(super) brokers: &'static [&'static str],
    is_marked_ordered: bool,
    retention_ms: Option<u64>,
}

pub(super) const fn topic(name: &'static str, message_type: &'static str, key: DedupKey) -> Topic {
    Topic {
        name,
        message_type,
        key,
        brokers: &[FIRST],
        is_marked_ordered: false,
        retention_ms: None,
    }
}

const BOTH: &[&str] = &[FIRST, SECOND];

pub(super) const ORDERS: Topic = topic("orders", "NORMAL", DedupKey::Keys);
pub(super) const EVENTS: Topic = topic("events", "NORMAL", DedupKey::Id);
pub(super) const TRANSFERS: Topic = topic("transfers", "TRANSACTION", DedupKey::Keys);
pub(super) const REMINDERS: Topic = topic("reminders", "DELAY", DedupKey::Keys);
pub(super) const PRICES: Topic = topic("prices", "NORMAL", DedupKey::Property);
pub(super) const METRICS: Topic =
    Topic { retention_ms: Some(RETENTION_MS), ..topic("metrics", "NORMAL", DedupKey::Id) };
/// It is ordered by gRPC message groups, which survive every change of its queues.
pub(super) const ACCOUNTS: Topic = topic("accounts", "FIFO", DedupKey::Id);
/// It is ordered by queue selectors, so only `reassignTopic` may move it.
pub(super) const JOURNAL: Topic = topic("journal", "FIFO", DedupKey::Keys);
/// It is ordered by queue selectors, which deduplication respects only because of the mark.
pub(super) const POSTINGS: Topic =
    Topic { brokers: BOTH, is_marked_ordered: true, ..topic("postings", "NORMAL", DedupKey::Keys) };
/// Its repeats go through any broker group, as a queue selector's do when the route shrinks.
pub(super) const TRADES: Topic = Topic { brokers: BOTH, ..topic("trades", "FIFO", DedupKey::Keys) };

/// The topics whose queue counts the operator changes.
pub(super) const RESIZED: [Topic; 6] = [ORDERS, EVENTS, TRANSFERS, REMINDERS, PRICES, ACCOUNTS];
const FIXED_SIZE: [Topic; 4] = [METRICS, JOURNAL, POSTINGS, TRADES];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Plain,
    Filters,
    Fails,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) topic: Topic,
    pub(super) mode: Mode,
    behaviour: Behaviour,
}

const fn group(name: &'static str, topic: Topic, mode: Mode, behaviour: Behaviour) -> Group {
    Group { name, topic, mode, behaviour }
}

/// The operator resends messages to this consumer group.
pub(super) const RESENT: Group = group("orders-resent", ORDERS, Mode::Pop, Behaviour::Plain);
/// The operator resets this one alone, because a replay could hide a skipped message.
pub(super) const REPLAYED: Group = group("events-replayed", EVENTS, Mode::Pop, Behaviour::Plain);

/// The consumer groups that are online. Each topic also has a final read.
pub(super) const GROUPS: [Group; 17] = [
    RESENT,
    REPLAYED,
    group("orders-pop", ORDERS, Mode::Pop, Behaviour::Fails),
    group("orders-classic", ORDERS, Mode::Clustering, Behaviour::Fails),
    group("events-pop", EVENTS, Mode::Pop, Behaviour::Filters),
    group("events-classic", EVENTS, Mode::Clustering, Behaviour::Filters),
    group("transfers-pop", TRANSFERS, Mode::Pop, Behaviour::Fails),
    group("transfers-classic", TRANSFERS, Mode::Clustering, Behaviour::Plain),
    group("reminders-pop", REMINDERS, Mode::Pop, Behaviour::Plain),
    group("reminders-classic", REMINDERS, Mode::Clustering, Behaviour::Fails),
    group("prices-pop", PRICES, Mode::Pop, Behaviour::Plain),
    group("prices-classic", PRICES, Mode::Clustering, Behaviour::Plain),
    group("accounts-ordered", ACCOUNTS, Mode::Ordered, Behaviour::Plain),
    group("journal-orderly", JOURNAL, Mode::Orderly { locks: true }, Behaviour::Plain),
    group("journal-unlocked", JOURNAL, Mode::Orderly { locks: false }, Behaviour::Plain),
    group("postings-orderly", POSTINGS, Mode::Orderly { locks: true }, Behaviour::Plain),
    group("trades-classic", TRADES, Mode::Clustering, Behaviour::Plain),
];

fn topics() -> impl Iterator<Item = Topic> {
    RESIZED.into_iter().chain(FIXED_SIZE)
}

/// The consumer groups that produce retries and dead letters.
pub(super) fn failing_groups() -> impl Iterator<Item = Group> {
    GROUPS.into_iter().filter(|group| group.behaviour == Behaviour::Fails)
}

pub(super) async fn create(mqadmin: &Mqadmin<'_>) -> Result<()> {
    for topic in topics() {
        mqadmin.apply(Action::Create, &topic.creation()).await?;
        if let Some(retention_ms) = topic.retention_ms {
            let entry = Entry::Retention { topic: topic.name, retention_ms };
            mqadmin.history.record(Event::Ledger(entry));
        }
    }

    for group in failing_groups() {
        let line = format!("updateSubGroup -g {} -r {MAX_RETRIES}", group.name);
        mqadmin.apply(Action::Create, &line).await?;
    }
    for group in GROUPS.iter().filter(|group| group.mode == Mode::Ordered) {
        mqadmin.apply(Action::Create, &format!("updateSubGroup -g {} -o true", group.name)).await?;
    }
    Ok(())
}

impl Topic {
    /// The mqadmin command that creates it.
    pub(super) fn creation(self) -> String {
        let Self { name, message_type, .. } = self;
        let brokers = self.brokers.join(",");
        let key = match self.key {
            DedupKey::Id => "id".to_owned(),
            DedupKey::Keys => "keys".to_owned(),
            DedupKey::Property => format!("property:{KEY_PROPERTY}"),
        };

        let mut line = format!(
            "updateTopic -t {name} -b {brokers} -w {QUEUES} -a +message.type={message_type} \
             --dedupKey {key} --dedupWindow {DEDUP_WINDOW}"
        );
        if self.is_marked_ordered {
            line += " -o true";
        }
        if let Some(retention_ms) = self.retention_ms {
            line += &format!(" --retentionMs {retention_ms}");
        }
        line
    }
}

pub(super) fn consumers<'a>(
    mqadmin: &Mqadmin<'a>,
) -> impl Iterator<Item = (Consumer<'a>, Presence)> {
    let Mqadmin { nameserver, history, .. } = *mqadmin;

    let online = GROUPS.into_iter().map(move |group| {
        let plain =
            Consumer::new(group.name.to_owned(), group.topic.name, group.mode, nameserver, history);
        let consumer = match group.behaviour {
            Behaviour::Plain => plain,
            Behaviour::Filters => plain.with_filter(TAGS[0]),
            Behaviour::Fails => plain.with_failures(),
        };
        (consumer, Presence::From(Stage::Running))
    });

    let final_reads = topics().map(move |topic| {
        let group = format!("{}-final", topic.name);
        let consumer = Consumer::new(group, topic.name, Mode::FinalRead, nameserver, history);
        (consumer, Presence::From(Stage::Draining))
    });
    online.chain(final_reads)
}
