//! consumerProgress.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use proto::admin::error::Fate;
use proto::admin::{
    GroupProgressRequest, GroupProgressResponse, GroupStats, ListGroupsRequest, ListGroupsResponse,
    ListStatsRequest, QueueProgress, TopicInfo,
};
use proto::{ConsumerGroup, Topic, v2::MessageType};
use raftmq_admin::wording;
use serde::Serialize;

use super::lanes;

use super::connections::{connections, is_producer};
use super::consumer_group::{find, lag, reachable_queues};
use super::obstacles::{Obstacle, Obstacles};
use super::rollouts::{self, Rollout};
use crate::admin::session::Session;
use crate::admin::topics::lookup;
use crate::admin::ui::time::{format_time, heading};
use crate::failure::Failure;
use crate::output::{Report, Rows};

/// Consumer groups whose progress is read at a time.
const CONCURRENCY: usize = 16;

#[derive(Debug, Args)]
pub(crate) struct Progress {
    /// Consumer group [default: one summary line for each].
    #[arg(short = 'g', long = "groupName")]
    group: Option<ConsumerGroup>,
    /// Only this topic.
    #[arg(short = 't', long = "topic", alias = "topicName")]
    topic: Option<Topic>,
}

#[derive(Serialize)]
struct GroupProgress<'a> {
    group: &'a str,
    lag: u64,
    queues: Vec<Queue<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    lag_by_priority: &'a BTreeMap<String, BTreeMap<u32, u64>>,
    /// These keys are absent unless every broker group has reported its part.
    #[serde(flatten)]
    findings: Option<Findings<'a>>,
}

#[derive(Serialize)]
struct Queue<'a> {
    topic: &'a str,
    broker: &'a str,
    queue: u32,
    max_offset: u64,
    next_offset: u64,
    committed_offset: u64,
    ready: u64,
    in_flight: u64,
    lag: u64,
    at_limit: bool,
    last_consumed_ms: u64,
}

#[derive(Serialize)]
struct Findings<'a> {
    expired_unread: &'a [Expired<'a>],
    unordered_fifo_topics: BTreeSet<&'a str>,
    rollouts: &'a [Rollout<'a>],
    lanes: Vec<lanes::Lane<'a>>,
    obstacles: Vec<Obstacle<'a>>,
}

#[derive(Serialize)]
struct Expired<'a> {
    topic: &'a str,
    messages: u64,
}

#[derive(Serialize)]
struct AllGroups {
    groups: Vec<GroupSummary>,
}

#[derive(Serialize)]
struct GroupSummary {
    group: String,
    fifo: bool,
    max_attempts: u32,
    topics: BTreeSet<String>,
    in_flight: u64,
    lag: u64,
    expired_unread: Option<u64>,
}

impl Progress {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        match &self.group {
            Some(group) => self.of_one(session, group).await,
            None => self.of_all(session).await,
        }
    }

    async fn of_one(&self, session: &Session, group: &ConsumerGroup) -> Result<Report> {
        // Each read waits for a broker group that is down, so they run side by side.
        let (all, (mut parts, stats_failure), topics) = tokio::join!(
            reachable_queues(session, group.as_str(), None),
            list_stats(session, group.to_string()),
            lookup::topics(session),
        );
        let all = all?;
        let only = self.topic.as_ref();
        if let Some(only) = only {
            lanes::restrict(&mut parts, only);
        }
        let obstacles = Obstacles::of(group, &parts, only.map(Topic::as_str));

        // A group whose settings were deleted may still have offsets, and one that is refused has neither.
        if all.queues.is_empty() && obstacles.is_empty() && find(session, group).await?.is_none() {
            // Broadcasting consumers store neither.
            let clients = connections(session).await?.connections;
            if !clients.iter().any(|client| client.group == group.as_str() && !is_producer(client))
            {
                bail!(Failure::Rejected(format!("consumer group {group} does not exist")));
            }
        }
        let GroupProgressResponse { error, queues } = match only {
            Some(_) => reachable_queues(session, group.as_str(), only).await?,
            None => all,
        };

        let mut rows = Rows::new([
            "topic",
            "broker",
            "queue",
            "max offset",
            "next",
            "committed",
            "ready",
            "in flight",
            "lag",
            heading("last time (UTC)"),
        ]);
        let mut listed = Vec::new();
        for queue in &queues {
            rows.push([
                queue.topic.clone(),
                queue.broker_name.clone(),
                queue.queue_id.to_string(),
                queue.max_offset.to_string(),
                queue.next_offset.to_string(),
                queue.committed_offset.to_string(),
                queue.ready.to_string(),
                queue.lasting.to_string(),
                lag(queue).to_string(),
                format_time(queue.last_consumed_ms),
            ]);
            listed.push(Queue {
                topic: &queue.topic,
                broker: &queue.broker_name,
                queue: queue.queue_id,
                max_offset: queue.max_offset,
                next_offset: queue.next_offset,
                committed_offset: queue.committed_offset,
                ready: queue.ready,
                in_flight: queue.lasting,
                lag: lag(queue),
                at_limit: queue.at_limit,
                last_consumed_ms: queue.last_consumed_ms,
            });
        }

        let total = queues.iter().map(lag).sum();
        let by_priority = lag_by_priority(&topics.unwrap_or_default(), &queues);
        let rollouts = rollouts::list(&parts, only);
        let expired = expired_unread(&parts, only);
        let json = GroupProgress {
            group: group.as_str(),
            lag: total,
            queues: listed,
            lag_by_priority: &by_priority,
            findings: stats_failure.is_none().then(|| Findings {
                expired_unread: &expired,
                unordered_fifo_topics: unordered_fifo_topics(&parts, only),
                rollouts: &rollouts,
                lanes: lanes::list(&parts),
                obstacles: obstacles.json(),
            }),
        };

        let at_least = if error.is_some() { "at least " } else { "" };
        let report = Report::new(json).rows(rows).line(format!("total lag: {at_least}{total}"));
        let mut report = report.beside(error);
        for (topic, lags) in by_priority {
            let lags = lags.iter().rev().map(|(priority, lag)| format!("{priority}: {lag}"));
            report = report
                .line(format!("lag by priority in {topic}: {}", Vec::from_iter(lags).join(", ")));
        }

        let mut lines = Vec::from_iter(expired.iter().map(|Expired { topic, messages }| {
            format!("lost through expire_unread: {messages} unread messages of {topic}")
        }));
        lines.extend(rollouts.iter().flat_map(Rollout::lines));
        for lane in wording::lanes(&parts) {
            lines.push(lane.rule.to_string());
            lines.extend(lane.states.iter().map(|state| format!("  {state}")));
        }
        lines.extend(obstacles.lines());
        if let Some(error) = stats_failure {
            lines.push(format!(
                "warning: lost messages, rollouts, lanes and obstacles may be missing: {error}"
            ));
        }
        Ok(lines.into_iter().fold(report, Report::line))
    }

    async fn of_all(&self, session: &Session) -> Result<Report> {
        let mut rows = Rows::new([
            "group",
            "all in order",
            "attempts",
            "topics",
            "in flight",
            "lag",
            "expired unread",
        ]);
        let (listed, expired) =
            tokio::join!(session.partial(ListGroupsRequest {}), self.expired_by_group(session));
        let ListGroupsResponse { mut error, mut groups } = listed?;
        Failure::of(error.clone().filter(|_| groups.is_empty()))?;
        groups.sort_by(|a, b| a.group.cmp(&b.group));

        let topic = self.topic.as_ref().map(Topic::to_string).unwrap_or_default();
        let requests = Vec::from_iter(groups.iter().map(|group| {
            session
                .partial(GroupProgressRequest { group: group.group.clone(), topic: topic.clone() })
        }));
        let responses: Vec<_> = stream::iter(requests).buffered(CONCURRENCY).try_collect().await?;

        let mut summaries = Vec::new();
        for (group, response) in groups.into_iter().zip(responses) {
            Failure::of(response.error.clone().filter(|error| error.fate() == Fate::Rejected))?;
            error = error.or(response.error);

            let name = group.group.clone();
            let queues = response.queues;
            let lost = expired.as_ref().map(|expired| expired.get(&name).copied().unwrap_or(0));
            let summary = GroupSummary {
                fifo: group.fifo,
                max_attempts: group.max_attempts,
                topics: queues.iter().map(|queue| queue.topic.clone()).collect(),
                in_flight: queues.iter().map(|queue| queue.lasting).sum(),
                lag: queues.iter().map(lag).sum(),
                expired_unread: lost,
                group: group.group,
            };
            rows.push([
                name,
                summary.fifo.to_string(),
                summary.max_attempts.to_string(),
                Vec::from_iter(summary.topics.clone()).join(", "),
                summary.in_flight.to_string(),
                summary.lag.to_string(),
                lost.map_or_else(|| "unknown".to_owned(), |lost| lost.to_string()),
            ]);
            summaries.push(summary);
        }

        let mut report = Report::new(AllGroups { groups: summaries }).rows(rows);
        if error.is_some() {
            report = report.line("these numbers leave out the broker groups that did not respond");
        }
        Ok(report.beside(error))
    }

    /// The unread messages that each consumer group has lost; `None` if that is unknown.
    async fn expired_by_group(&self, session: &Session) -> Option<BTreeMap<String, u64>> {
        let (parts, None) = list_stats(session, String::new()).await else { return None };

        let mut totals = BTreeMap::new();
        for part in parts {
            let lost = expired_unread(std::slice::from_ref(&part), self.topic.as_ref());
            *totals.entry(part.group.clone()).or_default() +=
                lost.iter().map(|topic| topic.messages).sum::<u64>();
        }
        Some(totals)
    }
}

/// The unread messages that were lost on all broker groups, by topic.
fn expired_unread<'a>(parts: &'a [GroupStats], only: Option<&Topic>) -> Vec<Expired<'a>> {
    let mut by_topic = BTreeMap::new();
    for (topic, messages) in parts.iter().flat_map(|part| &part.expired_unread) {
        if only.is_none_or(|only| only.as_str() == topic) {
            *by_topic.entry(topic.as_str()).or_default() += messages;
        }
    }
    by_topic.into_iter().map(|(topic, messages)| Expired { topic, messages }).collect()
}

/// For each PRIORITY topic among `queues`, the lag by priority over all broker groups.
fn lag_by_priority(
    topics: &[TopicInfo],
    queues: &[QueueProgress],
) -> BTreeMap<String, BTreeMap<u32, u64>> {
    let topics = topics.iter().filter(|info| lookup::has_type(info, MessageType::Priority));
    let topics: BTreeSet<_> = topics.map(lookup::name).collect();
    let mut lags = BTreeMap::<_, BTreeMap<_, _>>::new();
    for queue in queues.iter().filter(|queue| topics.contains(queue.topic.as_str())) {
        *lags.entry(queue.topic.clone()).or_default().entry(queue.queue_id).or_default() +=
            lag(queue);
    }
    lags
}

fn unordered_fifo_topics<'a>(parts: &'a [GroupStats], only: Option<&Topic>) -> BTreeSet<&'a str> {
    let all = parts.iter().flat_map(|part| &part.unordered_fifo_topics).map(String::as_str);
    all.filter(|topic| only.is_none_or(|only| only.as_str() == *topic)).collect()
}

/// A consumer group whose members are refused has no other trace on the brokers.
pub(in crate::admin) async fn has_obstacles(session: &Session, group: &ConsumerGroup) -> bool {
    let (parts, _) = list_stats(session, group.to_string()).await;
    !Obstacles::of(group, &parts, None).is_empty()
}

/// The consumer group on each broker group that responds. An empty name stands for all groups.
async fn list_stats(session: &Session, group: String) -> (Vec<GroupStats>, Option<Failure>) {
    let request = ListStatsRequest { group, with_groups: true, ..Default::default() };

    match session.partial(request).await {
        Ok(stats) => (stats.groups, stats.error.map(Failure::from)),
        Err(failure) => (Vec::new(), Some(failure)),
    }
}
