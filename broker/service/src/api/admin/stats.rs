//! `ListStats`: sizes, lags, dead letters and recent rates of this broker group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gateway_core::run_blocking;
use proto::admin::{
    GroupStats, ListStatsRequest, ListStatsResponse, QueueHolder, SendRefusal, TopicLag, TopicStats,
};
use proto::lite::is_lite;
use proto::{ConsumerGroup, Queue, QueueOffset, Topic, remoting};
use tokio::sync::Semaphore;

use super::holds;
use super::local::deadline;
use crate::machine::{DEAD_LETTER_QUEUE, Series, State, dead_letter_topic};
use crate::operations::tier;
use crate::operations::traffic::Subject;
use crate::operations::{Broker, retention_time};
use crate::replica::Error;

/// Any user can start a walk over all consumer groups, so those take turns. The access point's
/// timeout bounds the wait.
static WALKS: Semaphore = Semaphore::const_new(1);

pub(super) async fn list(
    broker: &Arc<Broker>,
    request: ListStatsRequest,
) -> Result<ListStatsResponse, Error> {
    broker.replica.catch_up(deadline()).await?;
    let broker = Arc::clone(broker);
    let walks = request.with_groups && request.group.is_empty();
    let turn = if walks { Some(WALKS.acquire().await) } else { None };
    run_blocking(move || {
        let _turn = turn;
        collect(&broker, &request)
    })
    .await
}

fn collect(broker: &Broker, request: &ListStatsRequest) -> Result<ListStatsResponse, Error> {
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    let group =
        (!request.group.is_empty()).then(|| request.group.parse::<ConsumerGroup>()).transpose()?;
    let mut response = ListStatsResponse {
        requires_operator_secret: broker.replica.effective_config().has_admin_secret(),
        ..Default::default()
    };
    if request.with_topics {
        let topics = match &topic {
            Some(only) => Vec::from_iter(broker.view.topic(only).map(|_| only.clone())),
            None => broker.view.topic_names(),
        };
        response.topics = topics.iter().map(|name| topic_stats(broker, name)).collect();
    }
    if request.with_groups {
        let groups = match (&group, &topic) {
            (Some(only), _) => BTreeSet::from([only.clone()]),
            (None, Some(topic)) => broker.view.read(|state| groups_of(state, topic)),
            (None, None) => all_groups(broker),
        };
        let is_one_group = group.is_some() && topic.is_none();
        let mut held = (!is_one_group).then(|| holds::by_group(broker, topic.as_ref()));
        for name in groups {
            let mut stats = group_stats(broker, &name, topic.as_ref(), group.is_some())?;
            stats.holds = match &mut held {
                Some(held) => held.remove(&name).unwrap_or_default(),
                None => holds::of_group(broker, &name, &stats),
            };
            response
                .groups
                .extend(Some(stats).filter(|stats| topic.is_none() || !stats.topics.is_empty()));
        }

        if group.is_none() && topic.is_none() {
            let refused = broker.replica.refusals.topics();
            response.refused_topics = refused.iter().map(Topic::to_string).collect();
        }
    }
    if request.with_history {
        let subject = group.map(Subject::Group).or(topic.map(Subject::Topic));
        response.history = broker.traffic.samples.of(&subject.unwrap_or(Subject::All));
    }
    Ok(response)
}

/// Includes deleted consumer groups whose dead-letter queue remains.
fn all_groups(broker: &Broker) -> BTreeSet<ConsumerGroup> {
    let letters = broker.view.topic_names().into_iter().filter(Topic::is_dead_letters);
    let owners =
        letters.filter_map(|topic| proto::name::owning_group(topic.as_str())?.parse().ok());
    broker.view.group_names().into_iter().chain(owners).collect()
}

/// Those of [`all_groups`] that can have a backlog in a topic.
fn groups_of(state: &State, topic: &Topic) -> BTreeSet<ConsumerGroup> {
    let is_listed = |group: &ConsumerGroup| {
        state.group(group).is_some() || state.topic(&dead_letter_topic(group)).is_some()
    };

    let mut groups = state.groups_reading(topic);
    groups.extend(remoting::retrying_group(topic).filter(is_listed));
    groups
}

fn topic_stats(broker: &Broker, topic: &Topic) -> TopicStats {
    let retention_ms = broker.view.retention(topic).ms;
    let retained = broker.view.retained_of(topic);
    let (sent, time) = broker.replica.metrics.rates().last_minute(&Series::Sent(topic.clone()));
    let refusal = broker.replica.refusals.of(topic);
    let mut stats = TopicStats {
        topic: topic.to_string(),
        broker_name: broker.name().to_string(),
        bytes: retained.bytes,
        messages: retained.references,
        retention_ms: retention_time(&broker.replica.tunables().retention, topic, retention_ms),
        holds: holds::of_topic(broker, topic),
        refusal: refusal.map(|reason| SendRefusal { reason: reason.to_string() }),
        ..Default::default()
    };
    if broker.tier.is_some() || broker.view.is_tiered(topic, stats.retention_ms) {
        stats.tier = tier::status::of_topic(&broker.replica, topic).ok();
    }
    stats.messages_per_second = sent.messages as f64 / time.as_secs_f64();
    stats
}

fn group_stats(
    broker: &Broker,
    group: &ConsumerGroup,
    only: Option<&Topic>,
    in_detail: bool,
) -> Result<GroupStats, Error> {
    let view = &broker.view;
    let mut stats = GroupStats {
        group: group.to_string(),
        broker_name: broker.name().to_string(),
        ..Default::default()
    };
    let now = view.now();
    let mut lags = BTreeMap::<Topic, TopicLag>::new();
    let mut backlogs = view.backlog_counts(group)?;
    backlogs.retain(|(topic, _)| only.is_none_or(|only| only == topic));
    for (topic, backlog) in backlogs {
        let sum = lags.entry(topic.clone()).or_default();
        let at = backlog.progress;
        sum.lag += backlog.lag();
        sum.in_flight += backlog.in_flight;
        let unconsumed = at.committed.max(at.min)..at.max;
        sum.age_ms = sum.age_ms.max(broker.age_of(&topic, at.queue, unconsumed, now)?);
        if in_detail && !is_lite(at.queue) {
            stats.holders.extend(holder(broker, group, &Queue { topic, id: at.queue }));
        }
    }
    for (topic, mut lag) in lags {
        lag.topic = topic.to_string();
        stats.topics.push(lag);
    }
    let letters = dead_letter_topic(group);
    if let Some(held) =
        view.queue_range(&letters, DEAD_LETTER_QUEUE).ok().filter(|offsets| !offsets.is_empty())
    {
        let last = view.entry_time(&letters, DEAD_LETTER_QUEUE, QueueOffset(held.end.0 - 1))?;
        stats.last_dead_letter_ms = last.map_or(0, |time| time.0);
        stats.dead_letters = held.end.0 - held.start.0;
        stats.pending_dead_letters = view.read(|state| state.pending_dead_letters(&letters));
    }
    stats.expired_unread = view.read(|state| {
        let lost = state.expired_unread_of(group).into_iter();
        let lost = lost.filter(|(topic, _)| only.is_none_or(|only| only == *topic));
        lost.map(|(topic, count)| (topic.to_string(), count)).collect()
    });
    stats.rollouts = broker.rollouts.statuses(group);
    stats.lanes = if in_detail { broker.lanes.statuses(group) } else { Vec::new() };
    stats.diagnosis = in_detail.then(|| broker.diagnose(group, only)).transpose()?;
    if in_detail {
        let mut unordered = view.read(|state| state.unordered_fifo_topics(group));
        unordered.retain(|topic| only.is_none_or(|only| only == topic));
        stats.unordered_fifo_topics = unordered.iter().map(Topic::to_string).collect();
    }
    stats.has_retry_topic = view.topic(&remoting::retry_topic(group)).is_some();
    stats.classic_max_attempts = broker.clients.activity.max_attempts(group);
    Ok(stats)
}

fn holder(broker: &Broker, group: &ConsumerGroup, queue: &Queue) -> Option<QueueHolder> {
    let locker = broker.view.read(|state| state.lock_holder(group, queue).cloned());
    Some(QueueHolder {
        topic: queue.topic.to_string(),
        queue_id: queue.id.0,
        locked: locker.is_some(),
        client_id: locker
            .or_else(|| broker.clients.activity.last_puller(group, queue))?
            .to_string(),
    })
}
