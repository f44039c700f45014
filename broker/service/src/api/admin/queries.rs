//! Wire conversions of the admin RPCs for offsets, messages, timers and transactions.

use proto::admin::query_messages_request::{By, Reading as WireReading};
use proto::admin::{
    ListTimersRequest, ListTimersResponse, ListTransactionsRequest, ListTransactionsResponse,
    MessageTrack, QueryMessagesRequest, QueryMessagesResponse, QueueProgress, SearchTierRequest,
    SearchTierResponse, StoredMessage, Timer, TimerPlace, TimerStretch, TrackMessageRequest,
    TrackMessageResponse, TrackRetriesRequest, TrackRetriesResponse, Transaction, message_track,
};
use proto::{BrokerName, Queue, QueueId, QueueOffset, Timestamp, Topic, TransactionId};

use super::local::{LocalAdmin, deadline};
use crate::machine::{self, Backlog, Consumption, TimerId};
use crate::operations::queries::{Found, Track};
use crate::operations::timers::{ListedTimer, TimerSpan};
use crate::operations::transactions::ListedTransaction;
use crate::operations::{MessageQuery, Query};
use crate::replica::{Error, ReadConsistency};

impl LocalAdmin {
    pub(super) async fn query(
        &self,
        request: QueryMessagesRequest,
    ) -> Result<QueryMessagesResponse, Error> {
        let result = self.broker().queries.query(&parse_query(request)?, deadline()).await?;
        let name = self.broker().name();
        let messages = result.found.into_iter().map(|found| stored(name, found)).collect();
        Ok(QueryMessagesResponse { error: None, messages, truncated: result.truncated })
    }

    pub(super) async fn search_objects(
        &self,
        request: SearchTierRequest,
    ) -> Result<SearchTierResponse, Error> {
        let query = parse_query(request.query.unwrap_or_default())?;
        let why = "is not from an earlier response";
        let below = match request.cursor.as_str() {
            "" => u64::MAX,
            cursor => cursor.parse().map_err(|_| Error::BadSetting { field: "cursor", why })?,
        };
        let page = self.broker().queries.search_tier(&query, below, deadline()).await?;
        let name = self.broker().name();
        let mut response = SearchTierResponse::default();
        response.messages.extend(page.result.found.into_iter().map(|found| stored(name, found)));
        response.truncated = page.result.truncated;
        response.objects = page.objects;
        response.problem.extend(page.failure.map(|failure| Error::from(failure).to_string()));
        response.next.extend(page.next.map(|cursor| cursor.to_string()));
        Ok(response)
    }

    pub(super) async fn retries(
        &self,
        request: TrackRetriesRequest,
    ) -> Result<TrackRetriesResponse, Error> {
        let queue = Queue { topic: request.topic.parse()?, id: QueueId(request.queue_id) };
        let offset = QueueOffset(request.offset);
        Ok(TrackRetriesResponse {
            tracks: self.broker().queries.track_retries(queue, offset, deadline()).await?,
            ..Default::default()
        })
    }

    pub(super) async fn timers(
        &self,
        request: ListTimersRequest,
    ) -> Result<ListTimersResponse, Error> {
        let span = TimerSpan {
            from: TimerId { due: Timestamp(request.from_ms), number: request.from_number },
            until: end(request.until_ms),
            most: most(request.max),
        };
        let topic: Topic = request.topic.parse()?;
        let found = self.broker().timers.list_timers(&topic, &span, deadline()).await?;
        let stretch = TimerStretch {
            broker_name: self.broker().name().to_string(),
            waiting: found.waiting,
            timers: found.timers.iter().map(timer).collect(),
            next: found.next.map(|id| TimerPlace { due_ms: id.due.0, number: id.number }),
        };
        Ok(ListTimersResponse { error: None, stretches: vec![stretch] })
    }

    pub(super) async fn transactions(
        &self,
        request: ListTransactionsRequest,
    ) -> Result<ListTransactionsResponse, Error> {
        let ListTransactionsRequest { topic, parked_only, after, .. } = request;
        let topic = (!topic.is_empty()).then(|| topic.parse::<Topic>()).transpose()?;
        let after = match after.as_str() {
            "" => 0,
            id => id.parse::<TransactionId>()?.number,
        };
        let ops = &self.broker().transactions;
        let found = ops.list_transactions(topic.as_ref(), parked_only, after, deadline()).await?;
        let transactions = found.into_iter().map(transaction_to).collect();
        Ok(ListTransactionsResponse { error: None, transactions })
    }

    pub(super) async fn track(
        &self,
        request: TrackMessageRequest,
    ) -> Result<TrackMessageResponse, Error> {
        let topic: Topic = request.topic.parse()?;
        let queue = QueueId(request.queue_id);
        let offset = QueueOffset(request.offset);
        let tracks = self.broker().queries.track(&topic, queue, offset, deadline()).await?;
        Ok(TrackMessageResponse { error: None, tracks: tracks.iter().map(track).collect() })
    }
}

pub(super) fn progress(name: &BrokerName, topic: &Topic, backlog: &Backlog) -> QueueProgress {
    let at = &backlog.progress;
    QueueProgress {
        topic: topic.to_string(),
        broker_name: name.to_string(),
        queue_id: at.queue.0,
        max_offset: at.max.0,
        next_offset: at.next.0,
        committed_offset: at.committed.0,
        in_flight: at.in_flight.into(),
        waiting: at.waiting.into(),
        ready: backlog.ready,
        last_consumed_ms: backlog.last_consumed.map_or(0, |time| time.0),
        lasting: backlog.in_flight,
        at_limit: backlog.at_limit,
    }
}

fn transaction_to(listed: ListedTransaction) -> Transaction {
    let ListedTransaction { id, transaction, message } = listed;
    let system = message.and_then(|message| message.system_properties);
    Transaction {
        transaction_id: id.to_string(),
        topic: transaction.topic.to_string(),
        message_id: system.map(|system| system.message_id).unwrap_or_default(),
        client_id: transaction.client.to_string(),
        born_ms: transaction.born.0,
        checks: transaction.checks,
        next_check_ms: if transaction.parked { 0 } else { transaction.next_check.0 },
        parked: transaction.parked,
        message_bytes: transaction.len.into(),
    }
}

fn reading(wire: WireReading) -> Option<ReadConsistency> {
    match wire {
        WireReading::Unspecified => None,
        WireReading::Latest => Some(ReadConsistency::Latest),
        WireReading::Applied => Some(ReadConsistency::Applied),
    }
}

fn parse_query(request: QueryMessagesRequest) -> Result<Query, Error> {
    let reading = reading(request.reading());
    let question = match request.by {
        Some(By::MessageId(id)) => MessageQuery::Id(id),
        Some(By::Key(key)) => MessageQuery::Key(key),
        Some(By::Place(at)) => MessageQuery::Offset(QueueId(at.queue_id), QueueOffset(at.offset)),
        Some(By::Any(choice)) => MessageQuery::Any(choice.queue_id.map(QueueId)),
        None => return Err(Error::BadSetting { field: "by", why: "must say which messages" }),
    };
    Ok(Query {
        topic: request.topic.parse()?,
        question,
        from: Timestamp(request.from_ms),
        until: end(request.until_ms),
        most: most(request.max),
        reading,
    })
}

/// 0 means no upper bound.
pub(super) fn end(until_ms: u64) -> Timestamp {
    Timestamp(if until_ms == 0 { u64::MAX } else { until_ms })
}

/// 0 means that the caller sets no limit.
pub(super) fn most(max: u32) -> usize {
    if max == 0 { usize::MAX } else { max as usize }
}

fn timer(listed: &ListedTimer) -> Timer {
    Timer {
        due_ms: listed.timer.timer.due.0,
        number: listed.timer.timer.number,
        queue_id: listed.timer.queue.0,
        sent_ms: listed.timer.sent.0,
        message_bytes: listed.timer.len,
        message_id: listed.recall.message_id.to_string(),
        recall_handle: listed.recall.to_string(),
    }
}

pub(super) fn stored(name: &BrokerName, found: Found) -> StoredMessage {
    StoredMessage { message: Some(found.message), ..location(name, found.queue, &found.entry) }
}

/// Has all fields but the message.
pub(super) fn location(
    name: &BrokerName,
    queue: QueueId,
    entry: &machine::QueueEntry,
) -> StoredMessage {
    StoredMessage {
        broker_name: name.to_string(),
        queue_id: queue.0,
        offset: entry.offset.0,
        stored_ms: entry.visible.0,
        log_offset: Some(entry.position)
            .filter(|position| *position < machine::QueueEntry::OFFLOADED)
            .map_or(0, |position| position.0),
        log_bytes: entry.len,
        message: None,
    }
}

fn track(track: &Track) -> MessageTrack {
    use message_track::State;

    let group = track.group.to_string();
    let (state, since_ms, due_ms, attempt) = match track.consumption {
        Consumption::Consumed if track.unwanted => (State::Filtered, 0, 0, 0),
        Consumption::Consumed if track.is_skipped => (State::Skipped, 0, 0, 0),
        Consumption::Consumed => (State::Consumed, 0, 0, 0),
        Consumption::Waiting => (State::NotConsumed, 0, 0, 0),
        Consumption::InFlight { since, due, attempt } => (State::InFlight, since.0, due.0, attempt),
    };
    let done_ms = track.done.map_or(0, |time| time.0);
    MessageTrack { group, state: state.into(), since_ms, due_ms, attempt, done_ms }
}
