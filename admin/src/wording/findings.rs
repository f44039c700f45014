//! Words the obstacles that leaders have found for a consumer group.

use proto::admin::{GroupStats, Obstacle, obstacle::Kind};

use super::{Text, text};

#[derive(Debug, Clone)]
pub struct Finding {
    pub broker_name: String,
    pub obstacle: Obstacle,
    pub reason: Text,
    pub remedy: Text,
}

impl Finding {
    /// Front ends show the first of those that are alike, and the number of the others.
    pub fn is_like(&self, other: &Self) -> bool {
        self.obstacle.kind == other.obstacle.kind && self.obstacle.topic == other.obstacle.topic
    }
}

/// The conflicts in a response of `ListConnections` that concern one consumer group.
pub fn conflicts<'a>(all: &'a [String], group: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    let start = format!("consumer group {group} ");
    all.iter().filter(move |line| line.starts_with(&start))
}

/// By kind, topic and broker group. `parts` are those of one consumer group.
pub fn findings(parts: &[GroupStats]) -> Vec<Finding> {
    let mut found = Vec::new();
    for part in parts {
        for obstacle in part.diagnosis.iter().flat_map(|diagnosis| &diagnosis.obstacles) {
            let (reason, remedy) = explain(&part.group, obstacle);
            let broker_name = part.broker_name.clone();
            found.push(Finding { broker_name, obstacle: obstacle.clone(), reason, remedy });
        }
    }

    found.sort_by_cached_key(|Finding { obstacle, broker_name, .. }| {
        (obstacle.kind, obstacle.topic.clone(), broker_name.clone())
    });
    found
}

/// Returns the reason and the remedy.
fn explain(group: &str, obstacle: &Obstacle) -> (Text, Text) {
    let Obstacle { topic, messages, attempts, detail, .. } = obstacle;
    let group = &group;
    let client = &if obstacle.client.is_empty() { "a client" } else { &obstacle.client };
    let offset = &obstacle.offset();
    let seconds = &(obstacle.duration_ms() / 1000);

    match obstacle.kind() {
        Kind::Disabled => (
            text("consumption is disabled for the consumer group", &[]),
            text("mqadmin updateSubGroup -g {0} -s true", &[group]),
        ),
        Kind::MissingPermission => (
            text("{0} is refused, because it needs {1}", &[client, detail]),
            text("grant that permission with mqadmin updateAcl", &[]),
        ),
        Kind::NoMember => (
            text("no connected member reads the topic, where {0} message(s) wait", &[messages]),
            text(
                "start a consumer; if one runs, check its address, keys, group name and subscription",
                &[],
            ),
        ),
        Kind::TopicNotReadable => (
            text("the topic's permission forbids reads", &[]),
            text("mqadmin updateTopicPerm -t {0} -p 6", &[topic]),
        ),
        Kind::Quota => (
            text("{0} is slowed down by the quota of {1}", &[client, detail]),
            text("raise or lift it with mqadmin updateQuota", &[]),
        ),
        Kind::UnreadableObject => (
            text("offset {0} cannot be read from tiered storage: {1}", &[offset, detail]),
            text("repair the store; mqadmin tierStatus lists the objects that are damaged", &[]),
        ),
        Kind::Handover if !detail.is_empty() => (
            text("a hand-over holds new messages, because {0} has not responded", &[detail]),
            text(
                "bring it back, or give up the order: mqadmin releaseHandover -t {0} -g {1}",
                &[topic, group],
            ),
        ),
        Kind::Handover => (
            text(
                "a hand-over holds new messages until {0} earlier one(s) are consumed; the last progress was {1} s ago",
                &[messages, seconds],
            ),
            text(
                "consume and commit the queues that handoverStatus lists, or give up the order: mqadmin releaseHandover -t {0} -g {1}",
                &[topic, group],
            ),
        ),
        Kind::Rollout if obstacle.duration_ms.is_some() => (
            text(
                "the order has been waiting for {0} s for a member with another filter",
                &[seconds],
            ),
            text(
                "finish the deploy, or skip the messages that only it wants: mqadmin releaseRollout -t {0} -g {1}",
                &[topic, group],
            ),
        ),
        Kind::Rollout => (
            text("{0} message(s) are set aside, because the members' filters differ", &[messages]),
            text("give all members the same filter", &[]),
        ),
        Kind::LockLapsed => (
            text("{0} has not renewed its lock, and consumes nothing without it", &[client]),
            text("check whether the process is paused or cut off, and restart it", &[]),
        ),
        Kind::LockHolderGone => (
            text("{0} has the lock, but is no longer connected", &[client]),
            text("wait: the lock lapses within a minute", &[]),
        ),
        Kind::InFlightLimit => (
            text("the in-flight limit is reached, so nothing new is delivered", &[]),
            text(
                "fix the consumer that does not acknowledge; see mqadmin popInflight -g {0}",
                &[group],
            ),
        ),
        Kind::StuckMessage if *attempts > 0 => (
            if *messages > 0 {
                text(
                    "offset {0} went to {1} {2} s ago, on attempt {3}, and is not acknowledged; {4} message(s) wait for their turn",
                    &[offset, client, seconds, attempts, messages],
                )
            } else {
                text(
                    "offset {0} went to {1} {2} s ago, on attempt {3}, and is not acknowledged",
                    &[offset, client, seconds, attempts],
                )
            },
            text("fix the handler; after its last attempt the message becomes a dead letter", &[]),
        ),
        Kind::StuckMessage => (
            text(
                "{0} pulled offset {1} over {2} s ago, and has not committed it",
                &[client, offset, seconds],
            ),
            text(
                "fix or restart the consumer, whose handler may hang; one that never commits needs nothing",
                &[],
            ),
        ),
        Kind::SentBack => (
            text("{0} has an offset that may be from another history: {1}", &[client, detail]),
            text(
                "none, if the consumer goes on by itself; otherwise restart it without its stored offsets",
                &[],
            ),
        ),
        Kind::Retrying => (
            text("{0} failed message(s) wait for a retry, and are not in the lag", &[messages]),
            text(
                "if they keep failing, fix the handler; mqadmin timerList -t %RETRY%{0} lists them",
                &[group],
            ),
        ),
        Kind::Unspecified => (
            text("an obstacle that this release does not know", &[]),
            text("use the mqadmin of the brokers' release", &[]),
        ),
    }
}
