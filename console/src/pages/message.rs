//! One message: its properties, its body, and its state in each consumer group.

use std::collections::BTreeMap;

use axum::{http::StatusCode, response::Response};
use minijinja::{Value, context};
use proto::{
    Timestamp, Topic,
    admin::{
        MessageTrack, QueryMessagesRequest, QueuePlace, StoredMessage, TrackMessageRequest,
        message_track::State, query_messages_request::By,
    },
};

use crate::{
    api::{Api, Problem},
    http::RequestContext,
    view::body,
};

/// Bytes of a body in a table.
const PREVIEW_BYTES: usize = 120;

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

pub(super) fn row(topic: &str, stored: &StoredMessage) -> Value {
    let message = stored.message.clone().unwrap_or_default();
    let system = message.system_properties.clone().unwrap_or_default();
    let body = body::plain(&message);
    context! {
        topic,
        broker => &stored.broker_name,
        queue => stored.queue_id,
        offset => stored.offset,
        stored => stored.stored_ms,
        id => &system.message_id,
        tag => system.tag(),
        keys => system.keys.join(" "),
        bytes => body.len(),
        preview => str::from_utf8(&body).is_ok().then(|| body::text(&body, PREVIEW_BYTES)),
    }
}

pub(crate) async fn show(ctx: RequestContext) -> Response {
    match details(&ctx).await {
        Ok(page) => ctx.render("message.html", page),
        Err(problem) => ctx.fail(problem),
    }
}

async fn details(ctx: &RequestContext) -> Result<Value, Problem> {
    let params = &ctx.params;
    let (topic, broker) = (params.required::<Topic>("topic")?.to_string(), params.text("broker"));
    let (queue_id, offset) = (params.required("queue")?, params.required("offset")?);
    let Some(stored) = at(&ctx.api, &topic, broker, queue_id, offset).await? else {
        let why = format!(
            "queue {queue_id} of {topic} has no message at offset {offset}; it may have expired"
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, why));
    };
    let broker_name = stored.broker_name.clone();
    let request = TrackMessageRequest { topic: topic.clone(), broker_name, queue_id, offset };
    let tracks = ctx.api.read(request).await.tracks;
    let message = stored.message.clone().unwrap_or_default();
    let system = message.system_properties.clone().unwrap_or_default();
    let properties: BTreeMap<_, _> = message.user_properties.iter().collect();
    let properties = properties.into_iter().map(|(name, value)| context! { name, value });
    Ok(context! {
        message => row(&topic, &stored),
        kind => system.message_type().as_str_name(),
        message_group => system.message_group(),
        lite_topic => system.lite_topic(),
        priority => system.priority,
        born => system.born_timestamp.as_ref().map(|time| Timestamp::from(time).0),
        born_host => &system.born_host,
        due => system.delivery_timestamp.as_ref().map(|time| Timestamp::from(time).0),
        origin => system.dead_letter_queue.as_ref().map(|origin| {
            context! { topic => &origin.topic, id => &origin.message_id }
        }),
        properties => properties.collect::<Value>(),
        body => shown_body(&body::plain(&message), params.text("view")),
        tracks => ctx.table("page", tracks, track),
    })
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

fn track(track: &MessageTrack) -> Value {
    let state = match track.state() {
        State::Consumed => "consumed",
        State::InFlight => "in flight",
        State::NotConsumed => "not consumed",
        State::Filtered => "filtered",
        State::Unspecified => "unknown",
    };
    context! {
        state,
        group => &track.group,
        attempt => track.attempt,
        since => track.since_ms,
        due => track.due_ms,
        done => track.done_ms,
    }
}
