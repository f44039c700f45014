//! Merges the events that the broker groups have found into one timeline.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::admin::{QueryTracesResponse, TraceEvent, trace_event::Kind};

/// The default timeout of a classic send, whose line has the time at which it began.
const MAX_SEND_MS: u64 = 3000;

/// One delivery of one message: its broker group, id, consumer group and delivery id.
type DeliveryKey = (String, String, String, u64);

impl Kind {
    fn is_send(self) -> bool {
        matches!(self, Self::Sent | Self::SentDelayed | Self::SentHalf)
    }

    fn is_from_client(self) -> bool {
        self >= Self::ClientSent
    }

    fn is_from_consumer(self) -> bool {
        matches!(self, Self::ClientConsuming | Self::ClientConsumed)
    }

    /// Whether the consumer group has got the message, or may have.
    fn is_delivery(self) -> bool {
        (Self::Delivered..=Self::AckRefused).contains(&self) || self.is_from_consumer()
    }
}

/// An event that says why records before a time may be missing.
pub fn gap_event(broker_name: &str, time_ms: u64, cause: String) -> TraceEvent {
    TraceEvent {
        kind: Kind::Gap.into(),
        time_ms,
        broker_name: broker_name.to_owned(),
        detail: cause,
        ..TraceEvent::default()
    }
}

/// Merges the leaders' responses. `unknown` has a gap for each broker group that gave none.
pub fn merge(
    topic: &str,
    parts: Vec<QueryTracesResponse>,
    unknown: Vec<TraceEvent>,
) -> QueryTracesResponse {
    let is_traced = parts.iter().any(|part| part.is_traced);
    let truncated = parts.iter().any(|part| part.truncated);
    let readers = parts.iter().flat_map(|part| part.reading_groups.clone()).collect();
    let found = parts.into_iter().flat_map(|part| part.events);
    let (gaps, mut events): (Vec<_>, Vec<_>) = found.partition(|event| event.kind() == Kind::Gap);

    drop_foreign_client_events(&mut events, topic, readers);
    complete_from_deliveries(&mut events);
    drop_explained_timeouts(&mut events);
    drop_filtered_if_set_aside(&mut events);
    sort(&mut events);
    drop_duplicates(&mut events);
    mark_repeated_sends(&mut events);
    drop_stored_if_sent(&mut events);

    let mut gaps = relevant_gaps(gaps, &events);
    gaps.extend(unknown);
    let lacks_send = events.iter().any(|event| event.kind() == Kind::Stored);
    let may_have_gaps = truncated || lacks_send || !gaps.is_empty();

    if is_traced && !may_have_gaps {
        mark_skips(&mut events);
    }
    explain_lanes(&mut events);

    events.extend(gaps);
    sort(&mut events);
    QueryTracesResponse { events, is_traced, may_have_gaps, truncated, ..Default::default() }
}

/// How a consumer group's offset has come to pass a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passage {
    Delivered,
    Filtered,
    Skipped,
}

/// For the timeline of one message id. `None` if it does not tell.
pub fn passage(timeline: &QueryTracesResponse, group: &str) -> Option<Passage> {
    let of_group = timeline.events.iter().filter(|event| event.group == group);
    let kinds: Vec<_> = of_group.map(TraceEvent::kind).collect();

    if kinds.iter().any(|kind| kind.is_delivery()) {
        Some(Passage::Delivered)
    } else if !timeline.is_traced || timeline.may_have_gaps || !has_history(timeline) {
        None
    } else if kinds.contains(&Kind::Filtered) || kinds.contains(&Kind::LeftToLane) {
        Some(Passage::Filtered)
    } else {
        (!kinds.contains(&Kind::SetAside)).then_some(Passage::Skipped)
    }
}

/// The consumer group that an event concerns; empty for a step of the send.
pub fn consumer_of(event: &TraceEvent) -> &str {
    let is_from_producer = event.kind().is_from_client() && !event.kind().is_from_consumer();
    if is_from_producer { "" } else { &event.group }
}

/// Removes the events of the consumer groups that are not visible.
pub fn hide_consumers(events: &mut Vec<TraceEvent>, is_visible: impl Fn(&str) -> bool) {
    let from_brokers = || events.iter().filter(|event| !event.kind().is_from_client());
    let topic = from_brokers().map(|event| &event.topic).find(|topic| !topic.is_empty());
    let namespace = topic.and_then(|topic| Some(topic.split_once('%')?.0.to_owned()));
    let exact: HashSet<_> = from_brokers().map(|event| event.group.clone()).collect();

    // Java clients leave the namespace out of their lines.
    let is_hidden = |event: &TraceEvent| match (consumer_of(event), &namespace) {
        ("", _) => false,
        (group, Some(namespace))
            if !namespace.is_empty() && !group.contains('%') && !exact.contains(group) =>
        {
            !is_visible(&format!("{namespace}%{group}"))
        }
        (group, _) => !is_visible(group),
    };
    events.retain(|event| !is_hidden(event));

    // Older clients name their consumer group only in the first line of a request.
    let begun = events.iter().filter(|event| event.kind() == Kind::ClientConsuming);
    let requests: HashSet<_> = begun.map(|event| event.delivery).collect();
    events.retain(|event| {
        let is_unnamed = event.kind() == Kind::ClientConsumed && event.group.is_empty();
        !is_unnamed || requests.contains(&event.delivery)
    });
}

/// Whether an event reports that something went wrong.
pub fn is_failure(event: &TraceEvent) -> bool {
    match event.kind() {
        Kind::Retry | Kind::TimedOut | Kind::DeadLettered | Kind::AckRefused => true,
        Kind::TransactionParked => true,
        Kind::ClientConsumed => event.detail != "SUCCESS",
        Kind::ClientSent | Kind::ClientRecalled => event.detail == "failed",
        _ => false,
    }
}

/// Whether a timeline says more than that the message is stored.
pub fn has_history(timeline: &QueryTracesResponse) -> bool {
    timeline.events.iter().any(|event| !matches!(event.kind(), Kind::Stored | Kind::Gap))
}

/// Whether the events of a timeline must name their message, as for a key that several have.
pub fn has_several_messages(timeline: &QueryTracesResponse) -> bool {
    let ids = timeline.events.iter().map(|event| &event.message_id);
    let ids: HashSet<_> = ids.filter(|id| !id.is_empty()).collect();

    ids.len() > 1
}

/// Where an event took place, as `broker-a/0@17`. A retry or a dead letter has its topic in front.
/// `None` for a step of a delivery, which would only repeat the position of the send.
pub fn position(event: &TraceEvent) -> Option<String> {
    let is_of_consumer = !event.group.is_empty() && event.kind() != Kind::Resent;
    let has_own_topic = !event.queue_topic.is_empty() && event.queue_topic != event.topic;
    if event.kind().is_from_client() || (is_of_consumer && !has_own_topic) {
        return None;
    }

    let mut position = event.broker_name.clone();
    if let Some(offset) = event.offset {
        position = format!("{position}/{}@{offset}", event.queue_id);
    }
    if has_own_topic {
        position = format!("{} {position}", event.queue_topic);
    }
    Some(position)
}

/// Messages of several topics can have one id. So a producer's line must also name the topic, and a
/// consumer's line, which names none, must be from a consumer group that reads it.
fn drop_foreign_client_events(events: &mut Vec<TraceEvent>, topic: &str, mut readers: Vec<String>) {
    let from_brokers = || events.iter().filter(|event| !event.kind().is_from_client());
    let ids: HashSet<_> = from_brokers().map(|event| event.message_id.clone()).collect();
    readers.extend(from_brokers().map(|event| event.group.clone()));

    // Java clients leave the namespace out of their lines. Such a line may be about another
    // namespace's message, unless it fits the time of this one.
    let stored_ms = from_brokers().map(|event| event.time_ms).min().unwrap_or(0);
    let names = |name: &str, in_line: &str, event: &TraceEvent| {
        let lead_ms = if event.kind() == Kind::ClientSent { MAX_SEND_MS } else { 0 };
        let is_short_name = name.split_once('%').is_some_and(|(_, rest)| rest == in_line)
            && event.time_ms.saturating_add(lead_ms) >= stored_ms;
        !in_line.is_empty() && (name == in_line || is_short_name)
    };
    let is_of_reader =
        |event: &TraceEvent| readers.iter().any(|reader| names(reader, &event.group, event));

    // Older clients name their consumer group only in the first line of a request.
    let begun = events.iter().filter(|event| event.kind() == Kind::ClientConsuming);
    let requests: HashSet<_> =
        begun.filter(|event| is_of_reader(event)).map(|event| event.delivery).collect();

    events.retain(|event| {
        let is_of_topic = match event.kind() {
            Kind::ClientConsumed if event.group.is_empty() => requests.contains(&event.delivery),
            kind if kind.is_from_consumer() => is_of_reader(event),
            kind if kind.is_from_client() => names(topic, &event.topic, event),
            _ => true,
        };
        is_of_topic && ids.contains(&event.message_id)
    });
}

/// A commit also passes the messages that lie before a new consumer's start, or before a seek.
fn mark_skips(events: &mut [TraceEvent]) {
    let reader = |event: &TraceEvent| (event.message_id.clone(), event.group.clone());
    let is_read = |event: &&TraceEvent| {
        event.kind().is_delivery() || matches!(event.kind(), Kind::Filtered | Kind::SetAside)
    };
    let read: HashSet<_> = events.iter().filter(is_read).map(reader).collect();

    for event in events {
        if event.kind() == Kind::Committed && !read.contains(&reader(event)) {
            event.set_kind(Kind::Skipped);
        }
    }
}

/// A lane and its base each pass over the other's messages, which they record as filtered. The trace
/// names the lane that took a message, and leaves out the lanes that did not.
fn explain_lanes(events: &mut Vec<TraceEvent>) {
    let mut takers = HashMap::new();
    for event in events.iter().filter(|event| !event.lane_of.is_empty()) {
        if event.kind().is_delivery() || event.kind() == Kind::ReturnedToBase {
            takers.insert((event.message_id.clone(), event.lane_of.clone()), event.group.clone());
        }
    }
    let taker =
        |event: &TraceEvent, base: &str| takers.get(&(event.message_id.clone(), base.to_owned()));

    events.retain(|event| {
        let is_passing = matches!(event.kind(), Kind::Filtered | Kind::Committed | Kind::Skipped);
        let is_bystander = || taker(event, &event.lane_of) != Some(&event.group);
        !(is_passing && !event.lane_of.is_empty() && is_bystander())
    });
    for event in events.iter_mut().filter(|event| event.kind() == Kind::Filtered) {
        if let Some(lane) = taker(event, &event.group) {
            event.set_kind(Kind::LeftToLane);
            event.detail.clone_from(lane);
        }
    }
}

fn delivery_key(event: &TraceEvent) -> DeliveryKey {
    (event.broker_name.clone(), event.message_id.clone(), event.group.clone(), event.delivery)
}

/// Gives the events of a delivery its client and attempt, which a receipt handle does not tell.
fn complete_from_deliveries(events: &mut [TraceEvent]) {
    let delivered = events.iter().filter(|event| event.kind() == Kind::Delivered);
    let deliveries: HashMap<_, _> =
        delivered.map(|event| (delivery_key(event), event.clone())).collect();

    for event in events {
        if let Some(delivery) = deliveries.get(&delivery_key(event)) {
            event.client_id.clone_from(&delivery.client_id);
            event.attempt = delivery.attempt;
        }
    }
}

/// The back-off of a retry ends like an invisible duration, but that is no timeout.
fn drop_explained_timeouts(events: &mut Vec<TraceEvent>) {
    let retries = events.iter().filter(|event| event.kind() == Kind::Retry);
    let retried: HashSet<_> = retries.map(delivery_key).collect();

    events
        .retain(|event| event.kind() != Kind::TimedOut || !retried.contains(&delivery_key(event)));
}

/// A pull passes over a message that it has set aside, but the consumer group may still get it.
fn drop_filtered_if_set_aside(events: &mut Vec<TraceEvent>) {
    let set_aside = events.iter().filter(|event| event.kind() == Kind::SetAside);
    let set_aside: HashSet<_> = set_aside.map(delivery_key).collect();

    events.retain(|event| {
        let is_of_request = event.kind() == Kind::Filtered && !event.client_id.is_empty();
        !(is_of_request && set_aside.contains(&delivery_key(event)))
    });
}

/// By time. Within a millisecond, the steps of a delivery go by attempt, and the others by kind.
fn sort(events: &mut [TraceEvent]) {
    events.sort_by_key(|event| {
        let is_attempt = (Kind::Delivered..=Kind::DeadLettered).contains(&event.kind());
        if is_attempt {
            (event.time_ms, Kind::Delivered, event.attempt, event.kind())
        } else {
            (event.time_ms, event.kind(), 0, event.kind())
        }
    });
}

/// A record is found under each of its keys.
fn drop_duplicates(events: &mut Vec<TraceEvent>) {
    let mut seen = HashSet::new();
    events.retain(|event| seen.insert(event.clone()));
}

/// A retry of a send gets the result of the first attempt, and so looks like it.
fn mark_repeated_sends(events: &mut [TraceEvent]) {
    let mut seen = HashSet::new();

    for event in events.iter_mut().filter(|event| event.kind().is_send()) {
        if !seen.insert((delivery_key(event), event.queue_id, event.offset)) {
            event.set_kind(Kind::Repeated);
            event.first_message_id.clone_from(&event.message_id);
        }
    }
}

fn drop_stored_if_sent(events: &mut Vec<TraceEvent>) {
    let place = |event: &TraceEvent| (event.broker_name.clone(), event.message_id.clone());
    let sent: HashSet<_> =
        events.iter().filter(|event| event.kind().is_send()).map(place).collect();

    events.retain(|event| event.kind() != Kind::Stored || !sent.contains(&place(event)));
}

/// The latest gap of each cause, in the broker groups that had the message by then. Without any
/// event, the message may have been in any of them.
fn relevant_gaps(mut gaps: Vec<TraceEvent>, events: &[TraceEvent]) -> Vec<TraceEvent> {
    gaps.retain(|gap| {
        let came_before = |event: &TraceEvent| {
            !event.kind().is_from_client()
                && event.broker_name == gap.broker_name
                && event.time_ms <= gap.time_ms
        };
        events.is_empty() || events.iter().any(came_before)
    });
    gaps.sort_by_key(|gap| gap.time_ms);

    let by_cause = gaps.into_iter().map(|gap| ((gap.broker_name.clone(), gap.detail.clone()), gap));
    BTreeMap::from_iter(by_cause).into_values().collect()
}
