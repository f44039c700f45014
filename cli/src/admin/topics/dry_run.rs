//! The reports of `updateTopic --dryRun` and `deleteTopic -b --dryRun`.

use anyhow::{Result, bail};
use proto::{
    BrokerName, Topic,
    admin::{SpecDifference, TopicInfo},
    queues::is_internal,
};
use serde::Serialize;

use super::{lookup, queue_ranges};
use crate::{
    admin::{brokers::retire_broker, session::Session},
    failure::Failure,
    output::Report,
};

#[derive(Serialize)]
struct PlannedUpdate<'a, T> {
    #[serde(flatten)]
    settings: T,
    dry_run: bool,
    action: &'a str,
    differences: Vec<Difference<'a>>,
    effects: &'a [String],
}

#[derive(Serialize)]
struct Difference<'a> {
    key: &'a str,
    old: Option<&'a str>,
    new: Option<&'a str>,
}

/// `settings` describes the topic as it would be.
pub(super) fn update(
    settings: impl Serialize,
    effects: &[String],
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
        listed.push(Difference { key, old: old.as_deref(), new: new.as_deref() });
    }

    let json = PlannedUpdate { settings, dry_run: true, action, differences: listed, effects };
    lines.into_iter().fold(Report::new(json), Report::line)
}

#[derive(Serialize)]
struct PlannedRemoval<'a> {
    dry_run: bool,
    action: &'a str,
    topic: &'a str,
    broker: &'a str,
    messages: Option<u64>,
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

    let messages = match queue_ranges::of_description(session, topic, Some(broker), described).await
    {
        Ok(queues) => Some(queue_ranges::messages(&queues)),
        // The user may lack the permission to list the topic's lite topics.
        Err(Failure::Rejected(_)) => None,
        // A forced removal is also for a broker group that is down.
        Err(Failure::NotDone(_)) if force => None,
        Err(failure) => bail!(failure),
    };
    if !force {
        check_drained(session, topic, broker).await?;
    }

    let loss = match messages {
        Some(count) => format!("{count} messages"),
        None => "its messages, which could not be counted".to_owned(),
    };
    let line = format!("dry run: would delete topic {topic} from {broker} with {loss}");
    let json = PlannedRemoval {
        dry_run: true,
        action: "delete",
        topic: topic.as_str(),
        broker: broker.as_str(),
        messages,
    };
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
