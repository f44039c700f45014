//! Sums the statistics that each broker group reports.

use std::collections::{BTreeMap, BTreeSet};

use minijinja::{Value, context};
use proto::admin::{GroupStats, ListStatsRequest, TopicStats};

use crate::{locale::tr, view::format};

/// A dead-letter queue's topic is this and its consumer group's name.
pub(crate) const DEAD_LETTER_PREFIX: &str = "%DLQ%";
pub(super) const RETRY_PREFIX: &str = "%RETRY%";
/// A message that is unacknowledged or unconsumed for longer is reported.
pub(super) const LATE_MS: u64 = 30_000;

pub(super) fn of_groups() -> ListStatsRequest {
    ListStatsRequest { with_groups: true, ..Default::default() }
}

#[derive(Default)]
pub(super) struct GroupTotals<'a> {
    pub(super) name: &'a str,
    topics: BTreeSet<&'a str>,
    pub(super) lag: u64,
    in_flight: u64,
    pub(super) age_ms: u64,
    pub(super) dead_letters: u64,
    pub(super) pending: u64,
    pub(super) last_dead_letter_ms: u64,
}

pub(super) fn by_group(parts: &[GroupStats]) -> BTreeMap<&str, GroupTotals<'_>> {
    let mut groups = BTreeMap::<_, GroupTotals<'_>>::new();
    for part in parts {
        let sum = groups.entry(&*part.group).or_default();
        sum.name = &part.group;
        for topic in &part.topics {
            sum.topics.extend(Some(&*topic.topic).filter(|name| !name.starts_with(RETRY_PREFIX)));
            sum.lag += topic.lag;
            sum.in_flight += topic.in_flight;
            sum.age_ms = sum.age_ms.max(topic.age_ms);
        }
        sum.dead_letters += part.dead_letters;
        sum.pending += part.pending_dead_letters;
        sum.last_dead_letter_ms = sum.last_dead_letter_ms.max(part.last_dead_letter_ms);
    }
    groups
}

impl GroupTotals<'_> {
    pub(super) fn is_late(&self) -> bool {
        self.lag > 0 && self.age_ms > LATE_MS
    }

    pub(super) fn to_value(&self) -> Value {
        context! {
            name => self.name,
            topics => self.topics.iter().copied().collect::<Value>(),
            lag => self.lag,
            in_flight => self.in_flight,
            age => (self.lag > 0).then_some(self.age_ms),
            late => self.is_late(),
            dead_letters => self.dead_letters,
            pending => self.pending,
            last_dead_letter => self.last_dead_letter_ms,
            dead_letter_topic => format!("{DEAD_LETTER_PREFIX}{}", self.name),
        }
    }
}

pub(super) fn by_topic(parts: &[TopicStats]) -> BTreeMap<&str, Value> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for part in parts {
        topics.entry(&*part.topic).or_default().push(part);
    }
    topics.into_iter().map(|(name, parts)| (name, topic_totals(&parts))).collect()
}

fn topic_totals(parts: &[&TopicStats]) -> Value {
    // Broker groups may have different defaults.
    let times: BTreeSet<u64> =
        parts.iter().map(|part| part.retention_ms.unwrap_or(u64::MAX)).collect();
    let shown =
        |ms: &u64| if *ms == u64::MAX { tr("forever").to_owned() } else { format::span(*ms) };
    let tiers = || parts.iter().filter_map(|part| part.tier.as_ref());
    let local_bytes: u64 = parts.iter().map(|part| part.bytes).sum();
    let local_messages: u64 = parts.iter().map(|part| part.messages).sum();
    context! {
        bytes => local_bytes + tiers().map(|tier| tier.offloaded_bytes).sum::<u64>(),
        messages => local_messages + tiers().map(|tier| tier.offloaded_messages).sum::<u64>(),
        local_bytes,
        tiered_bytes => tiers().map(|tier| tier.tiered_bytes).reduce(u64::saturating_add),
        upload_lag => tiers().filter(|tier| tier.uploads).map(|tier| tier.upload_lag_ms).max(),
        rate => parts.iter().map(|part| part.messages_per_second).sum::<f64>(),
        retention_ms => times.first().copied(),
        retention => times.iter().map(shown).collect::<Vec<_>>().join(" / "),
    }
}
