//! The part of topicStatus that shows who keeps messages past their time, and why sends are refused.

use proto::{
    Topic,
    admin::{ListStatsRequest, RetentionHold, TopicStats},
    units::display_size,
};
use serde::Serialize;

use crate::{
    admin::{session::Session, ui::time::format_time_with_zone},
    failure::Failure,
};

#[derive(Serialize)]
pub(super) struct Holds {
    /// Without these keys, a script cannot mistake an incomplete response for a healthy topic.
    #[serde(flatten)]
    complete: Option<CompleteHolds>,
    #[serde(skip)]
    pub(super) lines: Vec<String>,
}

#[derive(Serialize)]
struct CompleteHolds {
    stored_bytes: u64,
    holds: Vec<Hold>,
    refusals: Vec<Refusal>,
}

#[derive(Serialize)]
struct Hold {
    broker: String,
    group: Option<String>,
    dead_letters: bool,
    messages: u64,
    bytes: u64,
    oldest_ms: u64,
    last_active_ms: Option<u64>,
    has_members: bool,
    remedy: String,
}

#[derive(Serialize)]
struct Refusal {
    broker: String,
    reason: String,
}

/// The holds and refusals of the broker groups that respond.
pub(super) async fn list(session: &Session, topic: &Topic) -> Holds {
    let request =
        ListStatsRequest { topic: topic.to_string(), with_topics: true, ..Default::default() };
    let (mut parts, failure) = match Box::pin(session.partial(request)).await {
        Ok(stats) => (stats.topics, Failure::of(stats.error).err()),
        Err(failure) => (Vec::new(), Some(failure)),
    };
    parts.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));

    let mut lines: Vec<_> = parts.iter().flat_map(lines).collect();
    if let Some(failure) = failure {
        let why = failure.reason();
        lines.push(format!("warning: holds and refused sends may be missing: {why}"));
        return Holds { complete: None, lines };
    }

    let holds = parts.iter().flat_map(|part| part.holds.iter().map(|hold| Hold::of(part, hold)));
    let refusals = parts.iter().filter_map(|part| {
        let reason = part.refusal.as_ref()?.reason.clone();
        Some(Refusal { broker: part.broker_name.clone(), reason })
    });
    let stored_bytes = parts.iter().map(stored_bytes).sum();
    let complete =
        CompleteHolds { stored_bytes, holds: holds.collect(), refusals: refusals.collect() };
    Holds { complete: Some(complete), lines }
}

fn stored_bytes(part: &TopicStats) -> u64 {
    part.bytes + part.tier.as_ref().map_or(0, |tier| tier.offloaded_bytes)
}

impl Hold {
    fn of(part: &TopicStats, hold: &RetentionHold) -> Self {
        Self {
            broker: part.broker_name.clone(),
            group: (!hold.group.is_empty()).then(|| hold.group.clone()),
            dead_letters: hold.is_dead_letters,
            messages: hold.messages,
            bytes: hold.bytes,
            oldest_ms: hold.oldest_ms,
            last_active_ms: hold.last_active_ms,
            has_members: hold.has_members,
            remedy: remedy(hold),
        }
    }
}

fn lines(part: &TopicStats) -> Vec<String> {
    let broker = &part.broker_name;
    let mut lines = Vec::new();

    if let Some(refusal) = &part.refusal {
        let reason = match refusal.reason.as_str() {
            "" => {
                "no space; the details need the permission Pub on the topic or Get on the cluster"
            }
            reason => reason,
        };
        lines.push(format!("warning: {broker} refuses sends: {reason}"));
    }

    for hold in &part.holds {
        lines.push(format!("warning: on {broker}, {}", describe(hold)));
        lines.push(format!("  remedy: {}", remedy(hold)));
    }
    lines
}

fn describe(hold: &RetentionHold) -> String {
    let kind = if hold.is_dead_letters { "dead letters" } else { "unread messages" };
    let held = format!(
        "{} {kind} (about {}), the oldest from {}",
        hold.messages,
        display_size(hold.bytes),
        format_time_with_zone(hold.oldest_ms)
    );
    if hold.group.is_empty() {
        return format!(
            "a consumer group that you may not see keeps messages past their retention time: {held}"
        );
    }

    let last_active =
        hold.last_active_ms.map_or_else(|| "unknown".to_owned(), format_time_with_zone);
    let members = if hold.has_members { "has members" } else { "has no member" };
    format!(
        "consumer group {} keeps messages past their retention time: {held}; it {members}, last \
         activity: {last_active}",
        hold.group
    )
}

fn remedy(hold: &RetentionHold) -> String {
    let group = &hold.group;
    let give_up = hold.command_to_give_up();
    if group.is_empty() {
        "ask an operator, who sees the consumer group with this command".to_owned()
    } else if hold.is_dead_letters {
        format!("run `mqadmin dlqRedrive -g {group}`, or give them up with `mqadmin {give_up}`")
    } else {
        format!(
            "let it consume them, or give them up with `mqadmin {give_up}`, or for good with \
             `mqadmin updateSubGroup -g {group} --expireUnread true`"
        )
    }
}
