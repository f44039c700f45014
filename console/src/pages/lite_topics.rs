//! The lite topics of a parent topic, optionally with one consumer group's progress.

use axum::response::Response;
use minijinja::{Value, context};
use proto::admin::{ListLiteTopicsRequest, LiteTopicInfo};

use crate::http::{PAGE_ROWS, RequestContext};

pub(crate) async fn list(ctx: RequestContext) -> Response {
    if !ctx.params.has("topic") {
        return ctx.render("lite_topics.html", context! {});
    }
    let [topic, group, prefix, after] =
        ["topic", "group", "prefix", "after"].map(|name| ctx.params.text(name).to_owned());
    let request = ListLiteTopicsRequest { topic, group, prefix, after, max: PAGE_ROWS.into() };
    let listed = ctx.api.read(request).await;
    let last = listed.lite_topics.last().filter(|_| listed.truncated);
    let list = context! {
        rows => listed.lite_topics.iter().map(row).collect::<Value>(),
        total => listed.total,
        next => last.map(|last| ctx.link_with("after", &last.name)),
    };
    ctx.render("lite_topics.html", context! { list })
}

fn row(it: &LiteTopicInfo) -> Value {
    context! {
        name => &it.name,
        broker => &it.broker_name,
        queue => it.queue_id,
        messages => it.max_offset.saturating_sub(it.min_offset),
        last_stored => it.last_stored_ms,
        lag => it.lag,
        subscribers => it.subscribers.join(", "),
    }
}
