//! The state of a message in each consumer group.

use proto::admin::{
    MessageTrack, QueryTracesRequest, QueryTracesResponse, RetryTrack, StoredMessage,
    TrackMessageRequest, TrackRetriesRequest, message_track::State, retry_track,
};
use proto::trace::{self, Passage};
use serde::Serialize;

use super::fields::{id_of, is_default};
use crate::{
    admin::{
        session::Session,
        ui::time::{format_time, heading},
    },
    failure::Failure,
    output::Rows,
};

/// A number or a time is 0 where it does not apply.
#[derive(Default, Serialize)]
pub(super) struct Track {
    group: String,
    state: &'static str,
    #[serde(skip_serializing_if = "is_default")]
    attempt: u32,
    #[serde(skip_serializing_if = "is_default")]
    since_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    due_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    done_ms: u64,
}

pub(super) async fn read(
    session: &Session,
    topic_name: &str,
    stored: &StoredMessage,
) -> Result<Vec<Track>, Failure> {
    let topic = topic_name.to_owned();
    let broker_name = stored.broker_name.clone();
    let queue_id = stored.queue_id;
    let offset = stored.offset;
    let retries = TrackRetriesRequest {
        topic: topic.clone(),
        broker_name: broker_name.clone(),
        queue_id,
        offset,
    };
    let request = TrackMessageRequest { topic, broker_name, queue_id, offset };
    let found = session.call(request).await?;
    let retries = session.partial(retries).await?;
    Failure::of(retries.error)?;

    // The offsets alone do not tell how a consumer group has passed the message.
    let mut timeline = QueryTracesResponse::default();
    if found.tracks.iter().any(is_passed) {
        let mut request = QueryTracesRequest { topic: topic_name.to_owned(), ..Default::default() };
        request.message_id = id_of(stored).to_owned();
        timeline = session.call(request).await.unwrap_or_default();
    }

    let track = |track| Track::new(track, &retries.tracks, &timeline);
    Ok(found.tracks.into_iter().map(track).collect())
}

fn is_passed(track: &MessageTrack) -> bool {
    matches!(track.state(), State::Consumed | State::Filtered)
}

impl Track {
    fn new(
        mut track: MessageTrack,
        retries: &[RetryTrack],
        timeline: &QueryTracesResponse,
    ) -> Self {
        let Some(retry) = retries.iter().find(|retry| retry.group == track.group) else {
            let passage = trace::passage(timeline, &track.group).filter(|_| is_passed(&track));
            let state = match (passage, track.state()) {
                (Some(Passage::Skipped), _) | (None, State::Skipped) => "SKIPPED",
                (Some(Passage::Filtered), _) | (None, State::Filtered) => "CONSUMED_BUT_FILTERED",
                (Some(Passage::Delivered), _) | (None, State::Consumed) => "CONSUMED",
                (None, State::InFlight) => "IN_FLIGHT",
                (None, State::NotConsumed) => "NOT_CONSUME_YET",
                (None, State::Unspecified) => "UNKNOWN",
            };
            if matches!(passage, Some(Passage::Skipped | Passage::Filtered)) {
                track.done_ms = 0;
            }
            let MessageTrack { group, attempt, since_ms, due_ms, done_ms, .. } = track;
            return Self { group, state, attempt, since_ms, due_ms, done_ms };
        };

        let state = retry.state().as_str_name();
        let track = Self { group: track.group, state, attempt: retry.attempts, ..Self::default() };
        if retry.state() == retry_track::State::Retrying {
            Self { due_ms: retry.time_ms, ..track }
        } else {
            Self { done_ms: retry.time_ms, ..track }
        }
    }
}

pub(super) fn rows(tracks: &[Track]) -> Rows {
    let header = ["group", "state", "attempt", "since (UTC)", "due (UTC)", "done (UTC)"];
    let mut rows = Rows::new(header.map(heading));
    for track in tracks {
        let attempt = if track.attempt == 0 { "-".to_owned() } else { track.attempt.to_string() };
        let [since, due, done] = [track.since_ms, track.due_ms, track.done_ms].map(format_time);
        rows.push([track.group.clone(), track.state.to_owned(), attempt, since, due, done]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_track_has_only_the_fields_that_apply() {
        let json = |track: &MessageTrack| {
            json!(Track::new(track.clone(), &[], &QueryTracesResponse::default()))
        };
        let mut track = MessageTrack { group: "g".into(), ..Default::default() };
        track.set_state(State::Consumed);
        assert_eq!(json(&track), json!({ "group": "g", "state": "CONSUMED" }));
        assert_eq!(json(&MessageTrack { done_ms: 9, ..track.clone() })["done_ms"], 9);
        track.set_state(State::InFlight);
        assert_eq!(json(&MessageTrack { attempt: 3, ..track })["attempt"], 3);
    }
}
