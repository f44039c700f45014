//! The reports of `updateTopic --dryRun` and `deleteTopic -b --dryRun`.

use anyhow::{Result, bail};
use proto::{
    BrokerName, Topic,
    admin::{DescribeTopicResponse, SpecDifference, TopicInfo},
    queues::is_internal,
};
use serde_json::{Value, json};

use super::{lookup, queue_ranges};
use crate::{
    admin::{brokers::retire_broker, session::Session},
    failure::Failure,
    output::Report,
};

/// `json` describes the topic as it would be.
pub(super) fn update(
    mut json: Value,
    topic: &Topic,
    is_new: bool,
    differences: &[SpecDifference],
) -> Report {
    let (action, line) = if is_new {
        ("create", format!("dry run: would create topic {topic}"))
    } else if differences.is_empty() {
        ("none", format!("dry run: topic {topic} would not change"))
    } else {
        ("update", format!("dry run: would update topic {topic}"))
    };

    let mut lines = vec![line];
    let mut listed = Vec::new();
    for SpecDifference { key, old, new, .. } in differences {
        let [before, after] = [old, new].map(|value| value.as_deref().unwrap_or("(not set)"));
        let change = if is_new { after.to_owned() } else { format!("{before} -> {after}") };
        lines.push(format!("    {key}: {change}"));
        listed.push(json!({ "key": key, "old": old, "new": new }));
    }

    json["dry_run"] = true.into();
    json["action"] = action.into();
    json["differences"] = listed.into();
    lines.into_iter().fold(Report::new(json), Report::line)
}

/// The removal of a topic from one broker group. It is refused if the removal would be.
pub(super) async fn removal(
    session: &Session,
    topic: &Topic,
    broker: &BrokerName,
    force: bool,
) -> Result<Report> {
    let described = lookup::describe_partly(session, topic).await?;
    let Some(info) = &described.topic else {
        Failure::of(described.error)?;
        bail!(Failure::Rejected(format!("topic {topic} does not exist")));
    };
    check_placement(info, topic, broker)?;

    let messages = match count(session, topic, Some(broker), described).await {
        // A forced removal is also for a broker group that is down.
        Err(Failure::NotDone(_)) if force => None,
        counted => counted?,
    };
    if !force {
        check_drained(session, topic, broker).await?;
    }

    let json = json!({
        "dry_run": true,
        "action": "delete",
        "topic": topic.as_str(),
        "broker": broker.as_str(),
        "messages": messages,
    });
    let line =
        format!("dry run: would delete topic {topic} from {broker} with {}", in_words(messages));
    Ok(Report::new(json).line(line))
}

fn check_placement(info: &TopicInfo, topic: &Topic, broker: &BrokerName) -> Result<(), Failure> {
    let (there, others): (Vec<_>, Vec<_>) =
        info.placement.iter().partition(|host| host.broker_name == broker.as_str());

    if there.is_empty() {
        return Err(Failure::Rejected(format!("{broker} does not host {topic}")));
    }
    if others.iter().all(|host| host.queues == 0) && !is_internal(topic) {
        let why = format!("{topic} has no other writable broker; delete it instead");
        return Err(Failure::Rejected(why));
    }
    Ok(())
}

async fn check_drained(session: &Session, topic: &Topic, broker: &BrokerName) -> Result<()> {
    let mut pending = retire_broker::pending(session, broker.as_str()).await?;
    pending.retain(|item| item.topic == topic.as_str());
    if pending.is_empty() {
        return Ok(());
    }

    let reasons: Vec<String> = pending.iter().map(ToString::to_string).collect();
    bail!(Failure::Rejected(format!("{topic} cannot leave {broker} yet: {}", reasons.join(", "))))
}

/// The retained messages; `None` if the user may not list the topic's lite topics.
async fn count(
    session: &Session,
    topic: &Topic,
    broker: Option<&BrokerName>,
    described: DescribeTopicResponse,
) -> Result<Option<u64>, Failure> {
    match queue_ranges::of_description(session, topic, broker, described).await {
        Ok(queues) => Ok(Some(queue_ranges::messages(&queues))),
        Err(Failure::Rejected(_)) => Ok(None),
        Err(failure) => Err(failure),
    }
}

fn in_words(messages: Option<u64>) -> String {
    match messages {
        Some(count) => format!("{count} messages"),
        None => "its messages, which could not be counted".to_owned(),
    }
}
