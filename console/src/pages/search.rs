//! Finds the messages of a topic by id, key or time; without any of these, the latest.

use std::cmp::Reverse;

use axum::response::Response;
use minijinja::{Value, context};
use proto::admin::{
    DescribeTopicRequest, QueryMessagesRequest, QueueChoice, query_messages_request::By,
};

use super::message;
use crate::{
    api::{Problem, for_rows},
    http::RequestContext,
};

/// Messages that one search finds.
const FOUND: u32 = 500;
/// Messages that are shown without a search.
const LATEST: usize = 32;

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let is_search = ["id", "key", "from", "until"].iter().any(|name| ctx.params.has(name));
    let found = match ctx.params.text("topic") {
        "" => Ok(context! {}),
        topic if is_search => search(&ctx, topic).await,
        topic => latest(&ctx, topic).await,
    };
    let found = ctx.or_report(found);
    ctx.render("search.html", context! { is_search, found })
}

async fn search(ctx: &RequestContext, topic: &str) -> Result<Value, Problem> {
    let params = &ctx.params;
    let queue_id = params.optional("queue")?;
    let by = match (params.text("id"), params.text("key")) {
        ("", "") => By::Any(QueueChoice { queue_id }),
        (id, "") => By::MessageId(id.to_owned()),
        ("", key) => By::Key(key.to_owned()),
        _ => return Err(Problem::invalid("search by id or by key, not by both")),
    };
    let request = QueryMessagesRequest {
        topic: topic.to_owned(),
        broker_name: params.text("broker").to_owned(),
        by: Some(by),
        from_ms: params.time("from")?.unwrap_or(0),
        until_ms: params.time("until")?.unwrap_or(0),
        max: FOUND,
        ..Default::default()
    };
    let mut found = ctx.api.call(request).await?;
    found.messages.retain(|stored| queue_id.is_none_or(|id| id == stored.queue_id));
    found.messages.sort_by_key(|stored| Reverse((stored.stored_ms, stored.offset)));
    let messages = ctx.table("page", found.messages, |stored| message::row(topic, stored));
    Ok(context! { messages, truncated => found.truncated })
}

/// The last messages of each queue, in equal shares.
async fn latest(ctx: &RequestContext, topic: &str) -> Result<Value, Problem> {
    let (api, broker) = (&ctx.api, ctx.params.text("broker"));
    let queue_id: Option<u32> = ctx.params.optional("queue")?;
    let mut queues = api.call(DescribeTopicRequest { topic: topic.to_owned() }).await?.queues;
    queues.retain(|queue| {
        (broker.is_empty() || broker == queue.broker_name)
            && queue_id.is_none_or(|id| id == queue.queue_id)
    });
    let places = (1..=LATEST as u64).flat_map(|back| {
        let long_enough = queues.iter().filter(move |it| it.max_offset >= it.min_offset + back);
        long_enough.map(move |queue| (queue, queue.max_offset - back))
    });
    let rows = for_rows(places.take(LATEST).map(|(queue, offset)| async move {
        let found = message::at(api, topic, &queue.broker_name, queue.queue_id, offset).await;
        let stored = ctx.or_report(found)?;
        Some((stored.stored_ms, message::row(topic, &stored)))
    }));
    let mut rows: Vec<_> = rows.await.into_iter().flatten().collect();
    rows.sort_by_key(|(stored, _)| Reverse(*stored));
    Ok(context! { messages => ctx.table("page", rows, |(_, row)| row.clone()) })
}
