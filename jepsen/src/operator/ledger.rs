//! The ledger: each acknowledged send has exactly one [`Fate`] in each consumer group of its topic.
//!
//! A message is known by its body, because applications reuse ids and keys. A reason for a missing
//! message needs an [`Entry`] of the application or operator that asked for it. The brokers' own
//! counts and offsets excuse nothing.
//!
//! A new reason is an [`Entry`], its place in [`accounts`], and a rule in [`fate`].

mod accounts;
mod entry;
mod fate;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::accounts::{Accounts, Group, Topic};
pub(super) use self::entry::{Attempt, Entry};
pub(super) use self::fate::Fate;
use super::check::{Kind, Verdict};
use super::history::{History, Line, Mode, Outcome};

/// Adds the ledger's counts and anomalies to the verdict.
pub(super) fn check(history: &[Line], verdict: &mut Verdict) {
    let accounts = Accounts::read(history);

    for (name, topic) in &accounts.topics {
        verdict.add(Kind::RefusedSend, name, refusals(topic));
        verdict.add(Kind::Unexpected, name, topic.unexpected.clone());
    }

    for (name, group) in &accounts.groups {
        let Some(topic) = accounts.topics.get(group.topic) else {
            verdict.doubt(format!("nothing was sent to {}", group.topic));
            continue;
        };

        verdict.add(Kind::Unexpected, name, unexpected(topic, group));
        if group.mode == Mode::FinalRead {
            verdict.add(Kind::Duplicate, group.topic, keys_stored_twice(topic, group));
        }

        // An unread message may still be there. The main checker makes such a run inconclusive.
        if group.drained_ms.is_none() {
            continue;
        }

        let missing = count_fates(topic, group, &mut verdict.ledger);
        if group.mode == Mode::FinalRead {
            verdict.add(Kind::Lost, group.topic, missing);
        } else {
            verdict.add(Kind::Skipped, name, [missing, missing_resends(group)].concat());
        }
    }
}

/// Whether an acknowledged send has no fate in this consumer group so far.
pub(super) fn lacks_messages(history: &History, group: &str) -> bool {
    let lines = history.lines();
    let accounts = Accounts::read(&lines);
    let group = &accounts.groups[group];

    let topic = accounts.topics.get(group.topic);
    topic.is_some_and(|topic| !count_fates(topic, group, &mut BTreeMap::new()).is_empty())
}

/// Returns the messages that have an acknowledged send without a fate.
fn count_fates(
    topic: &Topic<'_>,
    group: &Group,
    counts: &mut BTreeMap<Fate, usize>,
) -> Vec<String> {
    let mut missing = Vec::new();
    for (id, account) in &topic.messages {
        let fates = fate::of_sends(topic, group, account);
        for fate in fates.iter().flatten() {
            *counts.entry(*fate).or_default() += 1;
        }

        if fates.contains(&None) {
            missing.push(format!("{id} sent at {} ms", account.first().began_ms));
        }
    }
    missing
}

/// Only a message without its key may be refused for good.
fn refusals(topic: &Topic<'_>) -> Vec<String> {
    let sends = topic.messages.values().flat_map(|account| &account.sends);
    let refusals = sends.filter(|send| send.key.is_some()).filter_map(|send| {
        let Outcome::Refused(why) = &send.outcome else { return None };
        Some(format!("{} at {} ms: {why}", send.id, send.began_ms))
    });
    refusals.collect()
}

fn unexpected(topic: &Topic<'_>, group: &Group) -> Vec<String> {
    let cases = group.delivered_ms.keys().filter_map(|id| {
        let fate = fate::forbidding_delivery(group, topic.messages.get(id)?)?;
        Some(format!("{id}: {fate:?}"))
    });
    cases.collect()
}

/// The main checker finds one message that is stored twice. These are two messages with one key.
fn keys_stored_twice(topic: &Topic<'_>, final_read: &Group) -> Vec<String> {
    let twice = topic
        .keys
        .iter()
        .filter(|(_, ids)| ids.iter().filter(|id| final_read.has(**id)).count() > 1);
    twice.map(|(key, _)| format!("the key {key}")).collect()
}

fn missing_resends(group: &Group) -> Vec<String> {
    let missing = group.resent_ms.iter().filter(|(id, resent_ms)| {
        group.delivered_ms.get(id).is_none_or(|delivered_ms| delivered_ms < resent_ms)
    });
    missing.map(|(id, resent_ms)| format!("{id} resent at {resent_ms} ms")).collect()
}
