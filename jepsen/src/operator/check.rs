//! The checker of an operator run.
//!
//! An acknowledged message may leave its queue only through a deletion that reports the messages it
//! deletes: the run is too short for retention, and a majority never runs out of disk. A consumer
//! group must receive every message from its starting position on: the run has no filters or
//! resets. The mixed run has both, so [`super::ledger`] accounts for its messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::history::{Action, Event, Line, Mode, Outcome, Protocol};
use super::ledger::{Entry, Fate};
use crate::checker::Validity;
use crate::history::Message;

/// The minimum number of acknowledged sends per protocol for a conclusive run.
const MIN_SENDS: usize = 50;
/// Examples that an anomaly lists.
const MAX_EXAMPLES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    /// An acknowledged message is in no queue at the end.
    Lost,
    /// A consumer group never got a message.
    Skipped,
    /// A send by a route that clients still use was refused.
    RefusedSend,
    /// A delivered body was never sent.
    Corrupt,
    /// An ordered consumer group got a message before an earlier one of its message group.
    Overtaken,
    /// A message that was sent again is stored twice.
    Duplicate,
    /// A message was delivered although it was rolled back, recalled, purged or filtered out. Or an
    /// incident of the mixed run has seen something else that must not happen.
    Unexpected,
    Panic,
}

#[derive(Debug, Serialize)]
struct Anomaly {
    kind: Kind,
    /// A topic, consumer group or node.
    subject: String,
    count: usize,
    examples: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Verdict {
    pub(crate) valid: Validity,
    anomalies: Vec<Anomaly>,
    /// The reasons why the run is inconclusive.
    doubts: Vec<String>,
    acknowledged: BTreeMap<Protocol, usize>,
    actions: BTreeMap<Action, usize>,
    /// In a mixed run, the fates of the acknowledged sends, counted once for each consumer group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) ledger: BTreeMap<Fate, usize>,
}

/// An acknowledged send.
struct Sent {
    id: Message,
    topic: &'static str,
    began_ms: u64,
}

#[derive(Default)]
struct Progress {
    started_ms: Option<u64>,
    delivered: BTreeSet<Message>,
    delivered_again: BTreeSet<Message>,
    /// Those that came before their producer's previous message.
    early: Vec<Message>,
    corrupt: usize,
    is_drained: bool,
}

impl Progress {
    fn deliver(&mut self, id: Message) {
        if !self.delivered.insert(id) {
            self.delivered_again.insert(id);
        } else if id.count() > 1 && !self.delivered.contains(&Message(id.0 - 1)) {
            self.early.push(id);
        }
    }
}

/// A history, sorted by subject.
#[derive(Default)]
struct Facts<'a> {
    attempted: BTreeSet<Message>,
    repeated: BTreeSet<Message>,
    sent: Vec<Sent>,
    refusals: BTreeMap<&'static str, Vec<String>>,
    consumers: Vec<(&'a str, &'static str, Mode)>,
    progress: BTreeMap<&'a str, Progress>,
    /// The broker groups from which each message was pulled.
    brokers: BTreeMap<Message, BTreeSet<&'a str>>,
    /// The topics and broker groups of the deletions that may have been applied.
    deleted: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Facts<'a> {
    fn read(history: &'a [Line], verdict: &mut Verdict) -> Self {
        let mut facts = Self::default();
        for Line { ms, event } in history {
            match event {
                &Event::Send { id, topic, protocol, began_ms, ref outcome } => {
                    if !facts.attempted.insert(id) {
                        facts.repeated.insert(id);
                    }
                    match outcome {
                        Outcome::Ok => {
                            facts.sent.push(Sent { id, topic, began_ms });
                            *verdict.acknowledged.entry(protocol).or_default() += 1;
                        }
                        Outcome::Refused(why) => {
                            let refusals = facts.refusals.entry(topic).or_default();
                            refusals.push(format!("{id} at {began_ms} ms: {why}"));
                        }
                        Outcome::Failed(_) => {}
                    }
                }
                Event::Ledger(Entry::Send(send)) => {
                    if !facts.attempted.insert(send.id) {
                        facts.repeated.insert(send.id);
                    }
                    if send.outcome == Outcome::Ok {
                        *verdict.acknowledged.entry(send.protocol).or_default() += 1;
                    }
                }
                Event::Ledger(_) => {}
                Event::Consumer { group, topic, mode } => {
                    facts.consumers.push((group, topic, *mode));
                    facts.of(group);
                }
                Event::Started { group } => facts.of(group).started_ms = Some(*ms),
                Event::Drained { group } => facts.of(group).is_drained = true,
                Event::Delivered { group, broker, ids, corrupt } => {
                    ids.iter().for_each(|id| facts.of(group).deliver(*id));
                    facts.of(group).corrupt += corrupt;
                    for id in ids {
                        facts.brokers.entry(*id).or_default().extend(broker.as_deref());
                    }
                }
                Event::Nemesis { action, deletes, outcome, .. } => {
                    if *outcome == Outcome::Ok {
                        *verdict.actions.entry(*action).or_default() += 1;
                    }
                    if !matches!(outcome, Outcome::Refused(_)) {
                        let deleted = deletes.iter().map(|delete| (delete.topic, delete.broker));
                        facts.deleted.extend(deleted);
                    }
                }
                Event::Panic { node, line } => verdict.add(Kind::Panic, node, vec![line.clone()]),
                Event::Incomplete { why } => verdict.doubt(why.clone()),
            }
        }
        facts
    }

    fn of(&mut self, group: &'a str) -> &mut Progress {
        self.progress.entry(group).or_default()
    }

    /// Whether every known copy of the message was on a broker group that lost its topic.
    fn is_deleted(&self, sent: &Sent) -> bool {
        self.brokers.get(&sent.id).is_some_and(|brokers| {
            !brokers.is_empty()
                && brokers.iter().all(|broker| self.deleted.contains(&(sent.topic, broker)))
        })
    }

    /// The messages that a consumer group must get, and has not got.
    fn missing(&self, group: &str, topic: &str, mode: Mode) -> impl Iterator<Item = &Sent> {
        let progress = &self.progress[group];
        self.sent.iter().filter(move |sent| {
            sent.topic == topic
                && !progress.delivered.contains(&sent.id)
                && self.must_deliver(sent, mode, progress)
        })
    }

    /// Whether a consumer must get this message.
    fn must_deliver(&self, sent: &Sent, mode: Mode, progress: &Progress) -> bool {
        match mode {
            // A deletion that is not forced waits for these.
            Mode::Pop | Mode::Ordered | Mode::Clustering | Mode::Orderly { .. } => {
                progress.started_ms.is_some_and(|started_ms| started_ms < sent.began_ms)
            }
            // The brokers do not know how far these have read.
            Mode::Broadcast(_) | Mode::FinalRead => !self.is_deleted(sent),
        }
    }
}

/// Whether the consumer groups that store their progress have received the messages that were sent
/// to a topic before `before_ms`.
pub(super) fn is_consumed(history: &[Line], topic: &str, before_ms: u64) -> bool {
    let facts = Facts::read(history, &mut Verdict::new());
    let mut groups = facts.consumers.iter().filter(|(_, subscribed, mode)| {
        *subscribed == topic && (mode.pops() || *mode == Mode::Clustering)
    });
    groups.all(|&(group, _, mode)| {
        facts.missing(group, topic, mode).all(|sent| sent.began_ms >= before_ms)
    })
}

/// `required` are the actions that must have succeeded at least once.
pub(super) fn check(history: &[Line], required: &[Action]) -> Verdict {
    let mut verdict = Verdict::new();
    let mut facts = Facts::read(history, &mut verdict);
    for (topic, refusals) in std::mem::take(&mut facts.refusals) {
        verdict.add(Kind::RefusedSend, topic, refusals);
    }
    for &(group, topic, mode) in &facts.consumers {
        let progress = &facts.progress[group];
        let unsent = progress.delivered.difference(&facts.attempted).map(ToString::to_string);
        let unreadable = std::iter::repeat_n("an unreadable body".to_owned(), progress.corrupt);
        verdict.add(Kind::Corrupt, group, unsent.chain(unreadable).collect());
        if mode.is_ordered() {
            verdict.add(
                Kind::Overtaken,
                group,
                progress.early.iter().map(ToString::to_string).collect(),
            );
        } else if mode == Mode::FinalRead {
            let twice = progress.delivered_again.intersection(&facts.repeated);
            verdict.add(Kind::Duplicate, topic, twice.map(ToString::to_string).collect());
        }
        if progress.started_ms.is_none() || !progress.is_drained {
            verdict.doubt(format!("{group} did not read to the end"));
            continue;
        }
        let missing = facts.missing(group, topic, mode);
        let missing = missing.map(|sent| format!("{} sent at {} ms", sent.id, sent.began_ms));
        match mode {
            Mode::FinalRead => verdict.add(Kind::Lost, topic, missing.collect()),
            _ => verdict.add(Kind::Skipped, group, missing.collect()),
        }
    }
    for protocol in [Protocol::Grpc, Protocol::Remoting] {
        if verdict.acknowledged.get(&protocol).is_none_or(|count| *count < MIN_SENDS) {
            verdict.doubt(format!("fewer than {MIN_SENDS} sends over {protocol:?}"));
        }
    }
    for action in required {
        if !verdict.actions.contains_key(action) {
            verdict.doubt(format!("no {action:?} succeeded"));
        }
    }
    if required.contains(&Action::Retire) && !facts.sent.iter().any(|sent| facts.is_deleted(sent)) {
        verdict.doubt("no message was read from the retired broker group".to_owned());
    }
    verdict
}

impl Verdict {
    pub(super) fn new() -> Self {
        Self {
            valid: Validity::Valid,
            anomalies: Vec::new(),
            doubts: Vec::new(),
            acknowledged: BTreeMap::new(),
            actions: BTreeMap::new(),
            ledger: BTreeMap::new(),
        }
    }

    /// Adds an anomaly, unless there are no cases.
    pub(super) fn add(&mut self, kind: Kind, subject: &str, mut cases: Vec<String>) {
        let subject = subject.to_owned();
        let count = cases.len();
        cases.truncate(MAX_EXAMPLES);
        if count > 0 {
            self.anomalies.push(Anomaly { kind, subject, count, examples: cases });
            self.valid = Validity::Invalid;
        }
    }

    /// Makes the run inconclusive, unless it has an anomaly.
    pub(super) fn doubt(&mut self, why: String) {
        self.doubts.push(why);
        if self.valid == Validity::Valid {
            self.valid = Validity::Unknown;
        }
    }

    #[cfg(test)]
    pub(super) fn kinds(&self) -> Vec<Kind> {
        self.anomalies.iter().map(|anomaly| anomaly.kind).collect()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { valid, acknowledged, actions, .. } = self;
        writeln!(f, "{valid:?}: acknowledged {acknowledged:?}; applied {actions:?}")?;
        if !self.ledger.is_empty() {
            writeln!(f, "  ledger: {:?}", self.ledger)?;
        }
        for Anomaly { kind, subject, count, examples } in &self.anomalies {
            writeln!(f, "  {kind:?}, {subject}: {count}, such as {}", examples[0])?;
        }
        self.doubts.iter().try_for_each(|doubt| writeln!(f, "  unknown: {doubt}"))
    }
}

#[cfg(test)]
mod tests;
