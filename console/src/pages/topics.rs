//! The list of topics, and one topic.

use std::collections::{BTreeSet, HashMap};

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    Topic,
    acl::Actions,
    admin::{
        Connection, DescribeTopicRequest, GroupConfig, ListConnectionsRequest, ListGroupsRequest,
        ListTopicsRequest, QueueInfo, TopicInfo,
    },
    users::Permission,
};

use super::{
    FULL_WIDTH, clients,
    cluster::leader_stats,
    progress::{progress, totals},
};
use crate::{
    api::{Api, for_rows},
    http::RequestContext,
    view::{Sample, chart, format},
};

/// Consumer groups whose progress is read to find those of a topic, the connected ones first.
const GROUPS_CHECKED: usize = 50;

pub(super) fn name(topic: &TopicInfo) -> &str {
    topic.config.as_ref().map_or("", |config| &config.topic)
}

/// The number of messages that the queues hold.
pub(crate) fn retained(queues: &[QueueInfo]) -> u64 {
    queues.iter().map(|queue| queue.max_offset.saturating_sub(queue.min_offset)).sum()
}

fn settings(topic: &TopicInfo) -> Value {
    let config = topic.config.clone().unwrap_or_default();
    context! {
        name => name(topic),
        types => format::message_types(&config.accepts).join(", "),
        permission => format::permission(config.permission),
        queues => topic.placement.iter().map(|place| u64::from(place.queues)).sum::<u64>(),
        brokers => topic.placement.iter().map(|place| &place.broker_name).collect::<Value>(),
        retention => format::retention(topic.retention_ms),
        retention_bytes => topic.retention_bytes,
    }
}

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let (listed, stats) = join!(ctx.api.read(ListTopicsRequest {}), leader_stats(&ctx.api));
    let mut rates: HashMap<&str, f64> = HashMap::new();
    for topic in stats.iter().flat_map(|stats| &stats.topics) {
        *rates.entry(&topic.topic).or_default() +=
            topic.flow.unwrap_or_default().messages_per_second;
    }
    let (mut topics, matches) = (listed.topics, ctx.search());
    topics.retain(|topic| matches(name(topic)));
    // Retry and dead-letter topics come last.
    topics.sort_by_key(|topic| name(topic).starts_with('%'));
    let topics = ctx.table("page", topics, |topic| {
        context! { rate => rates.get(name(topic)).copied(), ..settings(topic) }
    });
    ctx.render("topics.html", context! { topics })
}

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let name = match ctx.params.required::<Topic>("name") {
        Ok(name) => name.to_string(),
        Err(problem) => return ctx.fail(problem),
    };
    let api = &ctx.api;
    let (described, connected, all_groups) = join!(
        api.read(DescribeTopicRequest { topic: name.clone() }),
        api.read(ListConnectionsRequest {}),
        api.read(ListGroupsRequest {}),
    );
    let Some(topic) = &described.topic else {
        return ctx.render("topic.html", context! { name });
    };
    let queues = described.queues;
    let sample = api.is_complete().then(|| Sample {
        sources: queues.len() as u64,
        produced: queues.iter().map(|queue| queue.max_offset).sum(),
        consumed: 0,
        lag: 0,
    });
    let trend = ctx.app.history.record(api.user(), &format!("topic {name}"), sample);
    let mut connections = connected.connections;
    connections.retain(|client| client.topics.contains_key(&name));
    let consumers = match api.is_complete() {
        true => consumer_groups(api, &name, &all_groups.groups, &connections).await,
        false => Vec::new(),
    };
    let page = context! {
        name,
        topic => settings(topic),
        retained => retained(&queues),
        traffic => chart(FULL_WIDTH, &[("Produced", &trend.produced)]),
        groups => ctx.table("groups", consumers, Value::clone),
        groups_checked => (all_groups.groups.len() > GROUPS_CHECKED).then_some(GROUPS_CHECKED),
        clients => ctx.table("clients", connections, clients::row),
        queues => ctx.table("queues", queues, |queue| context! {
            broker => &queue.broker_name,
            id => queue.queue_id,
            min => queue.min_offset,
            max => queue.max_offset,
        }),
    };
    ctx.render("topic.html", page)
}

async fn consumer_groups(
    api: &Api,
    topic: &str,
    all: &[GroupConfig],
    connections: &[Connection],
) -> Vec<Value> {
    let connected: BTreeSet<&str> = connections.iter().map(|client| &*client.group).collect();
    let mut candidates: Vec<&str> = all.iter().map(|config| &*config.group).collect();
    candidates.retain(|group| api.may(&Permission::group(*group, Actions::GET)));
    candidates.sort_by_key(|group| !connected.contains(group));
    candidates.truncate(GROUPS_CHECKED);
    let rows = for_rows(candidates.into_iter().map(|group| async move {
        let mut queues = progress(api, group).await?;
        queues.retain(|queue| queue.topic == topic);
        let consumers = connections.iter().filter(|client| client.group == group).count();
        let totals = totals(&queues);
        (!queues.is_empty()).then(|| context! { name => group, consumers, ..totals })
    }));
    rows.await.into_iter().flatten().collect()
}
