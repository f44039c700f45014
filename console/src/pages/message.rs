//! One message: its properties, its body, and its state in each consumer group.

use std::collections::BTreeMap;

use axum::{http::StatusCode, response::Response};
use futures::join;
use minijinja::{Value, context};
use proto::{
    ConsumerGroup, Timestamp, Topic,
    admin::{
        BrowseMessagesRequest, BrowsedMessage, MessageCursor, QueryMessagesRequest, QueuePlace,
        ScanMessagesRequest, StoredMessage, query_messages_request::By,
    },
};

use super::{stats::DEAD_LETTER_PREFIX, timeline::Timeline, topic_settings, tracks};
use crate::{api::Api, http::RequestContext, locale::text, problem::Problem, view::body};

/// Bytes of a body in a table.
pub(super) const PREVIEW_BYTES: usize = 200;

pub(super) async fn at(
    api: &Api,
    topic: &str,
    broker: &str,
    queue_id: u32,
    offset: u64,
) -> Result<Option<StoredMessage>, Problem> {
    let request = QueryMessagesRequest {
        topic: topic.to_owned(),
        broker_name: broker.to_owned(),
        by: Some(By::Place(QueuePlace { queue_id, offset })),
        ..Default::default()
    };
    Ok(api.call(request).await?.messages.pop())
}

/// Like [`at`], with the details of a dead letter or a copy.
pub(super) async fn browsed_at(
    api: &Api,
    topic: &str,
    broker: &str,
    queue_id: u32,
    offset: u64,
) -> Result<Option<BrowsedMessage>, Problem> {
    let end = MessageCursor {
        broker_name: broker.into(),
        queue_id,
        offset: offset.saturating_add(1),
        ..Default::default()
    };
    let request = BrowseMessagesRequest {
        topic: topic.into(),
        broker_name: broker.into(),
        queue_id: Some(queue_id),
        before: Some(end),
        max: 1,
        ..Default::default()
    };
    let found = api.call(ScanMessagesRequest::from(request)).await?.messages.pop();
    Ok(found
        .filter(|browsed| browsed.stored.as_ref().is_some_and(|stored| stored.offset == offset)))
}

pub(super) fn browsed_row(topic: &str, browsed: &BrowsedMessage) -> Value {
    let letter = browsed.dead_letter.as_ref().map(|letter| {
        context! {
            origin => &letter.origin_topic,
            attempts => letter.attempts,
            resent => letter.resent,
        }
    });
    let recipient = recipient(browsed);
    let is_copy = browsed.is_copy || recipient.is_some();
    let recipient = recipient.filter(|group| *group != proto::acl::HIDDEN_GROUP);
    // The broker gives a deleted consumer group an invalid name.
    let is_orphaned = recipient.is_some_and(|group| group.parse::<ConsumerGroup>().is_err());

    let message = browsed.stored.as_ref().map_or(context! {}, |stored| row(topic, stored));
    context! { letter, is_copy, recipient, is_orphaned, ..message }
}

/// The consumer group that alone receives a copy.
fn recipient(browsed: &BrowsedMessage) -> Option<&str> {
    Some(browsed.only_for_group.as_str()).filter(|group| !group.is_empty())
}

pub(super) fn row(topic: &str, stored: &StoredMessage) -> Value {
    let message = stored.message.clone().unwrap_or_default();
    let system = message.system_properties.clone().unwrap_or_default();
    let body = body::plain(&message);
    let is_text = str::from_utf8(&body).is_ok();
    let start = &body[..body.len().min(PREVIEW_BYTES)];

    context! {
        topic,
        broker => &stored.broker_name,
        queue => stored.queue_id,
        offset => stored.offset,
        stored => stored.stored_ms,
        id => &system.message_id,
        tag => system.tag(),
        lite_topic => proto::lite::is_lite(proto::QueueId(stored.queue_id)).then(|| system.lite_topic()),
        keys => system.keys.join(" "),
        bytes => body.len(),
        preview => body::preview(start, body.len()).filter(|_| is_text),
    }
}

pub(crate) async fn show(ctx: RequestContext) -> Response {
    match details(&ctx).await {
        Ok(page) => ctx.render("message.html", page),
        Err(problem) => ctx.fail(problem),
    }
}

/// The topic and the message that the fields `topic`, `broker`, `queue` and `offset` name.
pub(super) async fn requested(ctx: &RequestContext) -> Result<(String, StoredMessage), Problem> {
    let params = &ctx.params;
    let topic = params.required::<Topic>("topic")?.to_string();
    let broker = params.text("broker");
    let queue_id = params.required("queue")?;
    let offset = params.required("offset")?;
    let Some(stored) = at(&ctx.api, &topic, broker, queue_id, offset).await? else {
        let why = text(
            "queue {0} of {1} has no message at offset {2}; it may have expired",
            &[&queue_id, &topic, &offset],
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, why));
    };
    Ok((topic, stored))
}

async fn details(ctx: &RequestContext) -> Result<Value, Problem> {
    let params = &ctx.params;
    let (topic, stored) = requested(ctx).await?;

    let (browsed, settings, _) = join!(
        browsed_at(&ctx.api, &topic, &stored.broker_name, stored.queue_id, stored.offset),
        topic_settings::read(&ctx.api, &topic),
        ctx.api.check_operator_secret(),
    );
    let group = topic.strip_prefix(DEAD_LETTER_PREFIX);
    // Only a dead letter's page needs these details.
    let browsed = if group.is_some() { ctx.or_report(browsed) } else { browsed.ok().flatten() };

    let message = stored.message.clone().unwrap_or_default();
    let system = message.system_properties.clone().unwrap_or_default();
    let timeline = match traced_topic(&topic, browsed.as_ref()) {
        Some(traced) => Some(Timeline::read(&ctx.api, traced, &system.message_id, "").await),
        None => None,
    };
    let recipient = browsed.as_ref().and_then(recipient);
    let tracks = tracks::table(ctx, &topic, &stored, recipient, timeline.as_ref()).await;
    let timeline = timeline.map(|timeline| timeline.into_value(ctx));

    let properties: BTreeMap<_, _> = message.user_properties.iter().collect();
    let properties = properties.into_iter().map(|(name, value)| context! { name, value });
    let shown = match &browsed {
        Some(browsed) => browsed_row(&topic, browsed),
        None => row(&topic, &stored),
    };
    Ok(context! {
        message => shown,
        may_be_copy => browsed.is_none(),
        deduplication => settings.deduplication,
        group,
        is_ordinary => !proto::queues::is_internal(&params.required("topic")?),
        kind => system.message_type().as_str_name(),
        message_group => system.message_group(),
        lite_topic => system.lite_topic(),
        priority => system.priority,
        born => system.born_timestamp.as_ref().map(|time| Timestamp::from(time).0),
        born_host => &system.born_host,
        due => system.delivery_timestamp.as_ref().map(|time| Timestamp::from(time).0),
        properties => properties.collect::<Value>(),
        body => shown_body(&body::plain(&message), params.text("view")),
        tracks,
        timeline,
    })
}

/// The topic under which a message is traced. A dead letter is traced in its original topic.
fn traced_topic<'a>(topic: &'a str, browsed: Option<&'a BrowsedMessage>) -> Option<&'a str> {
    if let Some(letter) = browsed.and_then(|browsed| browsed.dead_letter.as_ref()) {
        return Some(&letter.origin_topic);
    }

    let is_internal = proto::queues::is_internal(&topic.parse().ok()?);
    (!is_internal).then_some(topic)
}

/// Renders the body in the requested view, or else in the best one for it.
fn shown_body(bytes: &[u8], wanted: &str) -> Value {
    let json = body::json(bytes);
    let is_json = json.is_some();
    let (view, text) = match (wanted, json) {
        ("hex", _) => ("hex", body::hex(bytes)),
        ("json" | "", Some(json)) => ("json", json),
        ("", None) if str::from_utf8(bytes).is_err() => ("hex", body::hex(bytes)),
        _ => ("text", body::text(bytes, body::SHOWN_BYTES)),
    };
    let cut_at = (bytes.len() > body::SHOWN_BYTES).then_some(body::SHOWN_BYTES);
    context! { view, text, is_json, cut_at }
}
