//! The list of topics, and one topic.

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    Topic,
    admin::{
        DescribeTopicRequest, LimitedKind, ListConnectionsRequest, ListStatsRequest,
        ListTopicsRequest, TopicInfo,
    },
    queues::can_write,
    v2::Permission,
};

use super::{
    FULL_WIDTH, clients, handovers::Handovers, holds, leftovers, quotas::Quotas, stats,
    topic_settings,
};
use crate::{
    http::RequestContext,
    view::{
        chart::{PRODUCED, chart},
        format,
    },
};

fn name(topic: &TopicInfo) -> &str {
    topic.config.as_ref().map_or("", |config| &config.topic)
}

fn row(topic: &TopicInfo, totals: Option<&Value>) -> Value {
    let config = topic.config.clone().unwrap_or_default();
    context! {
        name => name(topic),
        types => format::message_types(&config.accepts).join(", "),
        permission => format::permission(config.permission),
        is_writable => can_write(Permission::try_from(config.permission).unwrap_or_default()),
        queues => topic.placement.iter().map(|place| u64::from(place.queues)).sum::<u64>(),
        brokers => topic.placement.iter().map(|place| &place.broker_name).collect::<Value>(),
        has_default_retention => topic.retention_ms == 0,
        retention_bytes => topic.retention_bytes,
        ..totals.cloned().unwrap_or(context! {})
    }
}

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let request = ListStatsRequest { with_topics: true, ..Default::default() };
    let (listed, measured, leftovers) = join!(
        ctx.api.read(ListTopicsRequest {}),
        ctx.api.stats(request),
        leftovers::read(&ctx.api, LimitedKind::Topic),
    );
    let totals = stats::by_topic(&measured.topics);
    let mut topics = listed.topics;
    let matches = ctx.search();
    topics.retain(|topic| matches(name(topic)));
    // Retry and dead-letter topics come last.
    topics.sort_by_key(|topic| name(topic).starts_with('%'));
    let topics = ctx.table("page", topics, |topic| row(topic, totals.get(name(topic))));
    let has_tier = measured.topics.iter().any(|topic| topic.tier.is_some());
    ctx.render("topics.html", context! { topics, has_tier, leftovers })
}

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let name = match ctx.params.required::<Topic>("name") {
        Ok(name) => name.to_string(),
        Err(problem) => return ctx.fail(problem),
    };
    let api = &ctx.api;
    let mut request = stats::of_groups();
    request.topic = name.clone();
    request.with_topics = true;
    request.with_history = true;
    let (described, connected, measured, settings, handovers, quotas) = join!(
        api.read(DescribeTopicRequest { topic: name.clone() }),
        api.read(ListConnectionsRequest {}),
        api.stats(request),
        topic_settings::read(api, &name),
        Handovers::of_topic(api, &name),
        Quotas::read(api),
    );
    let Some(topic) = &described.topic else {
        return ctx.render("topic.html", context! { name });
    };
    let queues = described.queues;
    let mut connections = connected.connections;
    connections.retain(|client| client.topics.contains_key(&name));
    let groups = stats::by_group(&measured.groups).into_iter().collect();
    let groups = ctx.table("groups", groups, |(group, totals): &(&str, stats::GroupTotals<'_>)| {
        let consumers =
            connections.iter().filter(|client| clients::is_member(client, group)).count();
        let quota = quotas.limits(LimitedKind::Group, group);
        context! { consumers, quota, ..totals.to_value() }
    });
    let page = context! {
        name => &name,
        topic => row(topic, stats::by_topic(&measured.topics).get(&*name)),
        deduplication => settings.deduplication,
        is_traced => settings.is_traced,
        expires_unread => settings.expires_unread,
        holds => holds::of_topic(&measured.topics),
        refusals => holds::refusals(&measured.topics),
        handovers => handovers.to_value(),
        quota => quotas.summary(LimitedKind::Topic, &name),
        traffic => chart(FULL_WIDTH, &measured.history, &[PRODUCED]),
        groups,
        clients => ctx.table("clients", connections, |client| clients::row(client, &quotas)),
        queues => ctx.table("queues", queues, |queue| context! {
            broker => &queue.broker_name,
            id => queue.queue_id,
            min => queue.min_offset,
            max => queue.max_offset,
            messages => queue.max_offset.saturating_sub(queue.min_offset),
        }),
    };
    ctx.render("topic.html", page)
}
