//! The part of topicStatus that shows who keeps messages past their time, and why sends are refused.

use proto::{
    Topic,
    admin::{ListStatsRequest, RetentionHold, TopicStats},
    units::display_size,
};
use serde_json::{Value, json};

use crate::{
    admin::{session::Session, ui::time::format_time_with_zone},
    failure::Failure,
    output::Report,
};

/// Adds the holds and refusals of the broker groups that respond.
pub(super) async fn add_to(report: Report, session: &Session, topic: &Topic) -> Report {
    let request =
        ListStatsRequest { topic: topic.to_string(), with_topics: true, ..Default::default() };
    let call = session.partial(request);
    let (mut parts, failure) = match Box::pin(call).await {
        Ok(stats) => (stats.topics, Failure::of(stats.error).err()),
        Err(failure) => (Vec::new(), Some(failure)),
    };
    parts.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));

    let report = parts.iter().flat_map(lines).fold(report, Report::line);
    if let Some(failure) = failure {
        // Without the keys, a script cannot mistake this for a healthy topic.
        let why = failure.reason();
        return report.line(format!("warning: holds and refused sends may be missing: {why}"));
    }

    let holds = parts.iter().flat_map(|part| part.holds.iter().map(|hold| as_json(part, hold)));
    let refusals = parts.iter().filter_map(|part| {
        Some(json!({ "broker": part.broker_name, "reason": part.refusal.as_ref()?.reason }))
    });
    report
        .field("stored_bytes", parts.iter().map(stored_bytes).sum::<u64>().into())
        .field("holds", holds.collect())
        .field("refusals", refusals.collect())
}

fn stored_bytes(part: &TopicStats) -> u64 {
    part.bytes + part.tier.as_ref().map_or(0, |tier| tier.offloaded_bytes)
}

fn as_json(part: &TopicStats, hold: &RetentionHold) -> Value {
    json!({
        "broker": part.broker_name,
        "group": (!hold.group.is_empty()).then_some(&hold.group),
        "dead_letters": hold.is_dead_letters,
        "messages": hold.messages,
        "bytes": hold.bytes,
        "oldest_ms": hold.oldest_ms,
        "last_active_ms": hold.last_active_ms,
        "has_members": hold.has_members,
        "remedy": remedy(hold),
    })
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
