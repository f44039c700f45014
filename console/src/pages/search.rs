//! Browses the messages of a topic, or looks them up by id or key.

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    TagFilter,
    acl::Actions,
    admin::{
        BrowseMessagesRequest, MessageCursor, QueryMessagesRequest, ScanMessagesRequest,
        query_messages_request::By,
    },
    users::Permission,
};
use raftmq_admin::{PendingSearch, find_pending, wording};

use super::{message, stats::DEAD_LETTER_PREFIX, timeline::Timeline, topic_settings};
use crate::{
    http::{PAGE_ROWS, Params, RequestContext},
    locale::{Text, tr},
    problem::Problem,
    view::{body, format},
};

/// Messages that a lookup by id or key finds.
const FOUND: u32 = 500;

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let params = &ctx.params;
    let topic = ctx.params.text("topic");
    let is_search =
        ["id", "key", "tag", "sql", "body", "from", "until"].iter().any(|name| params.has(name));
    let group = topic.strip_prefix(DEAD_LETTER_PREFIX);
    if group.is_some() {
        ctx.api.check_operator_secret().await;
    }

    let (found, settings) = join!(search(&ctx, topic), topic_settings::read(&ctx.api, topic));
    let found = ctx.or_report(found);
    ctx.render(
        "search.html",
        context! { is_search, found, group, deduplication => settings.deduplication },
    )
}

async fn search(ctx: &RequestContext, topic: &str) -> Result<Value, Problem> {
    if topic.is_empty() {
        return Ok(context! {});
    }

    // Dead letters are in no index, and only a scan evaluates SQL.
    let params = &ctx.params;
    let needs_scan = topic.starts_with(DEAD_LETTER_PREFIX) || params.has("sql");
    if !needs_scan && (params.has("id") || params.has("key")) {
        look_up(ctx, topic).await
    } else {
        browse(ctx, topic).await
    }
}

pub(crate) fn filters(params: &Params, topic: &str) -> Result<BrowseMessagesRequest, Problem> {
    let mut request = BrowseMessagesRequest::default();
    params.optional::<TagFilter>("tag")?;
    [request.broker_name, request.tags, request.message_id, request.key] =
        ["broker", "tag", "id", "key"].map(|name| params.text(name).to_owned());
    request.topic = topic.to_owned();
    request.body = params.raw("body").to_owned();
    request.queue_id = params.optional("queue")?;
    request.from_ms = params.time("from")?.unwrap_or(0);
    // 0 would mean no bound.
    request.until_ms = params.time("until")?.map_or(0, |until| until.max(1));
    Ok(request)
}

/// The scan for the messages that pass `request` and the form's SQL filter.
pub(super) fn scan(params: &Params, request: BrowseMessagesRequest) -> ScanMessagesRequest {
    let sql = params.text("sql").to_owned();
    ScanMessagesRequest { query: Some(request), sql, ..Default::default() }
}

async fn browse(ctx: &RequestContext, topic: &str) -> Result<Value, Problem> {
    let mut request = filters(&ctx.params, topic)?;
    request.max = PAGE_ROWS.into();
    if ctx.params.has("before") {
        let invalid = || Problem::invalid(tr("before: this is not a position in a topic"));
        request.before = Some(parse_cursor(ctx.params.text("before")).ok_or_else(invalid)?);
    }
    let page = ctx.api.read(scan(&ctx.params, request)).await;
    let rows = page.messages.iter().map(|browsed| message::browsed_row(topic, browsed));
    let next = page.next.map(|next| {
        let cursor =
            format!("{}:{}:{}:{}", next.stored_ms, next.queue_id, next.offset, next.broker_name);
        context! { link => ctx.link_with("before", &cursor), time => next.stored_ms }
    });
    Ok(context! {
        messages => context! { rows => rows.collect::<Value>() },
        total => page.messages.len(),
        next,
        first => ctx.params.has("before").then(|| ctx.link_with("before", "")),
    })
}

fn parse_cursor(text: &str) -> Option<MessageCursor> {
    let mut parts = text.splitn(4, ':');
    let mut cursor = MessageCursor {
        stored_ms: parts.next()?.parse().ok()?,
        queue_id: parts.next()?.parse().ok()?,
        offset: parts.next()?.parse().ok()?,
        ..Default::default()
    };
    parts.next()?.clone_into(&mut cursor.broker_name);
    Some(cursor)
}

async fn look_up(ctx: &RequestContext, topic: &str) -> Result<Value, Problem> {
    let wanted = filters(&ctx.params, topic)?;
    let tags = ctx.params.optional("tag")?.unwrap_or(TagFilter::ALL);
    let by = match (&*wanted.message_id, &*wanted.key) {
        (id, "") => By::MessageId(id.to_owned()),
        ("", key) => By::Key(key.to_owned()),
        _ => return Err(Problem::invalid(tr("search by id or by key, not by both"))),
    };
    let request = QueryMessagesRequest {
        topic: wanted.topic,
        broker_name: wanted.broker_name,
        by: Some(by.clone()),
        from_ms: wanted.from_ms,
        until_ms: wanted.until_ms,
        max: FOUND,
        ..Default::default()
    };
    let mut found = ctx.api.read(request).await;

    // A message that is not stored has no page, but may be pending, or have a trace. Each search
    // waits for a broker group that is down, so they run side by side.
    let mut pending = PendingSearch::default();
    let mut timeline = None;
    if found.messages.is_empty() {
        let search_pending = async {
            if ctx.api.may(&Permission::topic(topic, Actions::GET)) {
                pending = Box::pin(find_pending(&ctx.api, topic, &by)).await;
            }
        };
        let traced = Timeline::read(&ctx.api, topic, &wanted.message_id, &wanted.key);
        timeline = Some(join!(search_pending, traced).1.into_value(ctx));
    }

    found.messages.retain(|stored| {
        let Some(message) = &stored.message else { return false };
        wanted.queue_id.is_none_or(|id| id == stored.queue_id)
            && tags.matches(
                message.system_properties.as_ref().and_then(|system| system.tag.as_deref()),
            )
            && (wanted.body.is_empty()
                || String::from_utf8_lossy(&body::plain(message)).contains(&wanted.body))
    });
    let total = found.messages.len();
    let messages = ctx.table("page", found.messages, |stored| message::row(topic, stored));
    let in_words = |found| Text(wording::pending(found, format::time_with_zone)).to_string();
    // A failure has its own notice, and a narrower search would not help.
    let ran_out_of_time = pending.is_incomplete && ctx.api.is_complete();
    let truncated = found.truncated || (ran_out_of_time && pending.matches.is_empty());
    let pending = pending.matches.iter().take(PAGE_ROWS.into()).map(in_words).collect::<Value>();
    Ok(context! { messages, total, timeline, pending, truncated })
}
