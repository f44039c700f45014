//! The state of one message in each consumer group, and what delays it there.

use futures::join;
use minijinja::{Value, context};
use proto::admin::{
    LimitedKind, MessageTrack, RetryTrack, StoredMessage, TrackMessageRequest, TrackRetriesRequest,
    message_track::State, retry_track,
};
use proto::trace::Passage;

use super::{
    handovers::{GroupQueue, Handovers},
    quotas::Quotas,
    stats::DEAD_LETTER_PREFIX,
    timeline::Timeline,
};
use crate::{http::RequestContext, locale::msgid};

/// The table of consumer groups. `recipient` is the only one that receives this queue entry, if any.
pub(super) async fn table(
    ctx: &RequestContext,
    topic: &str,
    stored: &StoredMessage,
    recipient: Option<&str>,
    timeline: Option<&Timeline>,
) -> Value {
    let api = &ctx.api;
    let request = TrackMessageRequest {
        topic: topic.to_owned(),
        broker_name: stored.broker_name.clone(),
        queue_id: stored.queue_id,
        offset: stored.offset,
    };
    let tracks = api.read(request).await.tracks;

    let request = TrackRetriesRequest {
        topic: topic.to_owned(),
        broker_name: stored.broker_name.clone(),
        queue_id: stored.queue_id,
        offset: stored.offset,
    };
    let (retries, handovers, quotas) =
        join!(api.read(request), Handovers::of_topic(api, topic), Quotas::read(api));

    ctx.table("page", tracks, |track: &MessageTrack| {
        let group = track.group.as_str();
        // The offsets of the other consumer groups pass a copy, so it is tracked as consumed there.
        if recipient.is_some_and(|recipient| recipient != group) {
            return context! { group, state => msgid("not a recipient") };
        }
        if let Some(retry) = retries.tracks.iter().find(|retry| retry.group == group) {
            return retry_row(retry);
        }

        let queue =
            GroupQueue { group, topic, broker: &stored.broker_name, queue_id: stored.queue_id };
        context! {
            is_held => handovers.holds(&queue),
            quota => quotas.limits(LimitedKind::Group, group),
            ..row(track, timeline.and_then(|timeline| timeline.passage(topic, group)))
        }
    })
}

fn row(track: &MessageTrack, passage: Option<Passage>) -> Value {
    let state = match (track.state(), passage) {
        (State::InFlight, _) => msgid("in flight"),
        (State::NotConsumed, _) => msgid("not consumed"),
        (State::Unspecified, _) => msgid("unknown"),
        (_, Some(Passage::Skipped)) | (State::Skipped, None) => msgid("skipped"),
        (_, Some(Passage::Filtered)) | (State::Filtered, None) => msgid("filtered"),
        (_, Some(Passage::Delivered)) | (State::Consumed, None) => msgid("consumed"),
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

fn retry_row(track: &RetryTrack) -> Value {
    let state = match track.state() {
        retry_track::State::Retrying => msgid("retrying"),
        retry_track::State::DeadLettered => msgid("dead-lettered"),
        retry_track::State::Resent => msgid("resent"),
        retry_track::State::Unknown => msgid("unknown"),
    };
    context! {
        state,
        group => &track.group,
        attempt => track.attempts,
        time => track.time_ms,
        letter_topic => format!("{DEAD_LETTER_PREFIX}{}", track.group),
        letter_offset => track.dead_letter_offset,
    }
}
