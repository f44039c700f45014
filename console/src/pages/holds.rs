//! The consumer groups that keep messages past their retention time, the topics whose sends are
//! refused, and the unread messages that have expired.

use std::{cmp::Reverse, collections::BTreeMap};

use minijinja::{Value, context};
use proto::admin::{GroupStats, ListStatsResponse, RetentionHold, TopicStats};

use super::checks::{Check, Level, UNKNOWN};
use crate::{locale::tr, view::format};

/// Maximum holds, and maximum refused topics, that the overview names.
const MAX_FINDINGS: usize = 5;

/// One for each topic and consumer group, over all broker groups, the largest first.
fn merged<'a>(parts: impl Iterator<Item = &'a RetentionHold>) -> Vec<RetentionHold> {
    let mut by_names = BTreeMap::<_, RetentionHold>::new();
    for part in parts {
        by_names
            .entry((&part.topic, &part.group))
            .and_modify(|sum| {
                sum.has_members |= part.has_members;
                sum.bytes += part.bytes;
                sum.last_active_ms = sum.last_active_ms.max(part.last_active_ms);
            })
            .or_insert_with(|| part.clone());
    }

    let mut holds = Vec::from_iter(by_names.into_values());
    holds.sort_by_key(|hold| Reverse(hold.bytes));
    holds
}

fn last_active(hold: &RetentionHold) -> String {
    hold.last_active_ms.map_or_else(|| tr("unknown").to_owned(), format::relative)
}

fn row(hold: &RetentionHold) -> Value {
    context! {
        topic => &hold.topic,
        group => &hold.group,
        is_dead_letters => hold.is_dead_letters,
        can_be_forgotten => hold.can_be_forgotten(),
        give_up => hold.command_to_give_up(),
        bytes => hold.bytes,
        last_active => last_active(hold),
    }
}

pub(super) fn of_topic(parts: &[TopicStats]) -> Value {
    merged(parts.iter().flat_map(|part| &part.holds)).iter().map(row).collect()
}

pub(super) fn of_group(parts: &[GroupStats]) -> Value {
    merged(parts.iter().flat_map(|part| &part.holds)).iter().map(row).collect()
}

/// The broker groups that refuse the topic's sends.
pub(super) fn refusals(parts: &[TopicStats]) -> Value {
    let refusal = |part: &TopicStats| {
        let reason = &part.refusal.as_ref()?.reason;
        Some(context! { broker => &part.broker_name, reason })
    };
    parts.iter().filter_map(refusal).collect()
}

/// The unread messages that a consumer group has lost, by topic.
pub(super) fn expired_unread(parts: &[GroupStats]) -> Value {
    let mut by_topic = BTreeMap::<&str, u64>::new();
    for (topic, messages) in parts.iter().flat_map(|part| &part.expired_unread) {
        *by_topic.entry(topic).or_default() += messages;
    }

    by_topic.into_iter().map(|(topic, messages)| context! { topic, messages }).collect()
}

/// The overview's check. Unless `is_complete`, the part of some broker group is missing.
pub(super) fn check(stats: &ListStatsResponse, is_complete: bool) -> Check {
    let holds = merged(stats.groups.iter().flat_map(|part| &part.holds));
    let bytes = holds.iter().map(|hold| hold.bytes).sum();
    let summary = is_complete.then(|| format::bytes(bytes));
    let mut check = Check::new("Held past retention", summary, UNKNOWN);

    for topic in stats.refused_topics.iter().take(MAX_FINDINGS) {
        check.report(
            Level::Critical,
            "**Sends to {0} are refused for lack of space.** The topic's page has the cause and the remedies.",
            &[topic],
        );
    }

    for hold in holds.iter().take(MAX_FINDINGS) {
        let finding = if hold.is_dead_letters {
            "**Dead letters of {0} are kept past their retention time: about {1}.** Redrive them, or run `mqadmin discardDeadLetters -g {0}`."
        } else {
            "**{0} keeps messages of {2} past their retention time: about {1} are unread.** Last activity: {3}. Let it consume them, or give them up with `mqadmin {4}`."
        };
        let size = format::bytes(hold.bytes);
        let active = last_active(hold);
        let give_up = hold.command_to_give_up();
        check.report(
            Level::Warning,
            finding,
            &[&hold.group, &size, &hold.topic, &active, &give_up],
        );
    }

    let more = holds.len().saturating_sub(MAX_FINDINGS)
        + stats.refused_topics.len().saturating_sub(MAX_FINDINGS);
    if more > 0 {
        check.report(Level::Warning, "**Further holds and refused topics: {0}.**", &[&more]);
    }
    check
}
