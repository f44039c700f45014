//! The state of a message in each consumer group.

use proto::admin::{
    MessageTrack, QueryTracesRequest, QueryTracesResponse, RetryTrack, StoredMessage,
    TrackMessageRequest, TrackRetriesRequest, message_track::State, retry_track,
};
use proto::trace::{self, Passage};
use serde_json::{Value, json};

use super::timeline;
use crate::{
    admin::{
        session::Session,
        ui::time::{format_time, heading},
    },
    failure::Failure,
    output::Rows,
};

pub(super) struct Track {
    state: &'static str,
    /// 0 where a number or a time does not apply.
    fields: MessageTrack,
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
    let retries = session.partial(retries);
    let retries = retries.await?;
    Failure::of(retries.error)?;

    let mut request = QueryTracesRequest { topic: topic_name.to_owned(), ..Default::default() };
    let system = stored.message.as_ref().and_then(|message| message.system_properties.as_ref());
    request.message_id.extend(system.map(|system| system.message_id.as_str()));

    // The offsets alone do not tell how a consumer group has passed the message.
    let mut timeline = None;
    if found.tracks.iter().any(is_passed) {
        timeline = timeline::query(session, request).await.ok();
    }

    let timeline = timeline.unwrap_or_default();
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
            return Self { state, fields: track };
        };
        let mut fields =
            MessageTrack { group: track.group, attempt: retry.attempts, ..Default::default() };
        let is_pending = retry.state() == retry_track::State::Retrying;
        *if is_pending { &mut fields.due_ms } else { &mut fields.done_ms } = retry.time_ms;
        Self { state: retry.state().as_str_name(), fields }
    }

    pub(super) fn json(&self) -> Value {
        let fields = &self.fields;
        let mut json = json!({ "group": fields.group, "state": self.state });
        let numbers = [
            ("since_ms", fields.since_ms),
            ("due_ms", fields.due_ms),
            ("attempt", fields.attempt.into()),
            ("done_ms", fields.done_ms),
        ];
        for (name, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
            json[name] = number.into();
        }
        json
    }
}

pub(super) fn rows(tracks: &[Track]) -> Rows {
    let header = ["group", "state", "attempt", "since (UTC)", "due (UTC)", "done (UTC)"];
    let mut rows = Rows::new(header.map(heading));
    for Track { state, fields } in tracks {
        let attempt = if fields.attempt == 0 { "-".to_owned() } else { fields.attempt.to_string() };
        let [since, due, done] = [fields.since_ms, fields.due_ms, fields.done_ms].map(format_time);
        rows.push([fields.group.clone(), (*state).to_owned(), attempt, since, due, done]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_track_has_only_the_fields_that_apply() {
        let json = |track: &MessageTrack| {
            Track::new(track.clone(), &[], &QueryTracesResponse::default()).json()
        };
        let mut track = MessageTrack { group: "g".into(), ..Default::default() };
        track.set_state(State::Consumed);
        assert_eq!(json(&track), json!({ "group": "g", "state": "CONSUMED" }));
        assert_eq!(json(&MessageTrack { done_ms: 9, ..track.clone() })["done_ms"], 9);
        track.set_state(State::InFlight);
        assert_eq!(json(&MessageTrack { attempt: 3, ..track })["attempt"], 3);
    }
}
