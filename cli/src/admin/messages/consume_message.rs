//! consumeMessage.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, bail};
use clap::Args;
use proto::trace::TOOL_CLIENT_PREFIX;
use proto::{
    ConsumerGroup, TagFilter, Topic,
    admin::{QueryMessagesRequest, QueuePlace, query_messages_request::By},
};
use raftmq_client::{
    ClientConfig, FilterExpression, InitialOffset, MessageQueue, MessageView, PullConsumer,
};
use serde::Serialize;

use super::{body, fields::Content, query::query, send_message};
use crate::{
    admin::{session::Session, topics::route, ui::time::TimeArg},
    failure::Failure,
    output::{Report, Rows},
};

/// A poll that is empty after this long means that there are no more messages.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum successive empty polls while offloaded messages are left.
const MAX_EMPTY_POLLS: u32 = 10;
/// Maximum messages that the command itself filters out.
const MAX_FILTERED: u32 = 1_000_000;
/// The command is meant for spot checks.
const MAX_MESSAGES: u32 = 10_000;

#[derive(Debug, Args)]
pub(crate) struct Consume {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Reads as this consumer group, without creating it or changing its offsets.
    #[arg(short = 'g', long = "consumerGroup", default_value = "TOOLS_CONSUMER")]
    group: ConsumerGroup,
    /// Only queues of this broker.
    #[arg(short = 'b', long = "brokerName")]
    broker: Option<String>,
    /// Only this queue of the broker.
    #[arg(short = 'i', long = "queueId", requires = "broker")]
    queue: Option<i32>,
    /// Start offset in the queue [default: its first message].
    #[arg(short = 'o', long = "offset", requires = "queue")]
    offset: Option<i64>,
    /// Stored at this time or later, such as now, -1h, 2026-01-02 or a time that mqadmin printed.
    #[arg(short = 's', long = "beginTimestamp", conflicts_with = "offset")]
    begin: Option<TimeArg>,
    /// Stored before this time.
    #[arg(short = 'e', long = "endTimestamp")]
    end: Option<TimeArg>,
    /// Tags, as in `a || b`.
    #[arg(long = "subExpression", default_value = "*")]
    expression: String,
    /// Maximum number of messages.
    #[arg(short = 'c', long = "messageNumber", alias = "MessageNumber", default_value_t = 128,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_MESSAGES)))]
    most: u32,
}

#[derive(Serialize)]
struct Output<'a> {
    messages: Vec<Consumed<'a>>,
}

#[derive(Serialize)]
struct Consumed<'a> {
    broker: &'a str,
    queue: i32,
    offset: i64,
    message_id: &'a str,
    #[serde(flatten)]
    content: Content,
}

impl Consume {
    /// Reads without consuming: nothing is committed or marked in flight.
    pub(crate) async fn run(self, session: &Session, config: ClientConfig) -> Result<Report> {
        // The consumer would create a missing topic on use.
        route::queues(session, &self.topic).await?;
        let config = config.client_id(format!("{TOOL_CLIENT_PREFIX}{:08x}", rand::random::<u32>()));
        let consumer =
            PullConsumer::builder(config, self.group.as_str()).initial_offset(InitialOffset::First);
        let consumer = consumer.build().await.map_err(|error| failure(&error))?;
        let read = self.read(session, &consumer).await;
        consumer.close().await;
        Ok(report(&read?))
    }

    async fn read(&self, session: &Session, consumer: &PullConsumer) -> Result<Vec<MessageView>> {
        let topic = self.topic.as_str();
        let mut queues = consumer.message_queues(topic).await.map_err(|error| failure(&error))?;
        let wanted = |queue: &MessageQueue| {
            self.broker.as_ref().is_none_or(|name| queue.broker_name() == name)
                && self.queue.is_none_or(|id| queue.id() == id)
        };
        queues.retain(wanted);
        if queues.is_empty() {
            bail!("topic {topic} has no such queue; `mqadmin topicRoute -t {topic}` lists them");
        }
        let filter = FilterExpression::tag(&self.expression);
        consumer.assign(topic, &queues, filter).await.map_err(|error| failure(&error))?;
        let mut ends = BTreeMap::new();
        let mut next = BTreeMap::new();
        for queue in &queues {
            if let Some(end) = self.end {
                ends.insert(queue.clone(), seek_to(consumer, queue, end).await?);
            }
            let start = match (self.offset, self.begin) {
                (Some(offset), _) => consumer.seek(queue, offset).map(|()| offset),
                (None, Some(begin)) => Ok(seek_to(consumer, queue, begin).await?),

                (None, None) => match consumer.committed(queue).await {
                    Ok(Some(offset)) if self.end.is_none() => Ok(offset),
                    Ok(_) => consumer.seek_to(queue, InitialOffset::First).await,
                    Err(error) => Err(error),
                },
            };
            next.insert(queue.clone(), start.map_err(|error| failure(&error))?);
        }
        next.retain(|queue, offset| ends.get(queue).is_none_or(|end| *offset < *end));
        let tags = self.expression.parse::<TagFilter>()?;
        // A pull with a filter does not show how far it got before an unreadable object.
        if !tags.is_all() && self.awaits_offloaded(session, &next).await? {
            let assigned = consumer.assign(topic, &queues, FilterExpression::all()).await;
            assigned.map_err(|error| failure(&error))?;
        }
        let is_wanted = |message: &MessageView| {
            ends.get(message.queue()).is_none_or(|end| message.offset() < *end)
        };
        let most = self.most as usize;
        let mut messages = Vec::new();
        let mut empty_polls = 0;
        let mut filtered = 0;
        while messages.len() < most {
            if filtered >= MAX_FILTERED {
                bail!(
                    "only {} messages match after {MAX_FILTERED} others; lower -c, or narrow the range with -s and -e",
                    messages.len()
                );
            }
            let more = consumer.poll(POLL_TIMEOUT).await.map_err(|error| failure(&error))?;
            empty_polls = if more.is_empty() { empty_polls + 1 } else { 0 };
            next.retain(|queue, offset| ends.get(queue).is_none_or(|end| *offset < *end));
            if more.is_empty() && !self.awaits_offloaded(session, &next).await? {
                break;
            }
            if empty_polls == MAX_EMPTY_POLLS {
                bail!(Failure::NotDone("offloaded messages did not arrive in time".into()));
            }
            for message in more {
                next.insert(message.queue().clone(), message.offset() + 1);
                if !is_wanted(&message) {
                    // The rest of this queue is past the end time too.
                    consumer.pause(message.queue());
                } else if tags.matches(message.tag()) {
                    messages.push(message);
                } else {
                    filtered += 1;
                }
            }
        }
        messages.truncate(most);
        messages.sort_by(|a, b| (a.queue(), a.offset()).cmp(&(b.queue(), b.offset())));
        Ok(messages)
    }

    /// Whether the next message of a queue is offloaded. The consumer retries a failed read
    /// without reporting it, so a query gets the error.
    async fn awaits_offloaded(
        &self,
        session: &Session,
        next: &BTreeMap<MessageQueue, i64>,
    ) -> Result<bool> {
        let mut awaits = false;
        for (queue, offset) in next {
            let place =
                QueuePlace { queue_id: queue.id().cast_unsigned(), offset: offset.cast_unsigned() };
            let request = QueryMessagesRequest {
                topic: self.topic.to_string(),
                broker_name: queue.broker_name().to_owned(),
                by: Some(By::Place(place)),
                ..Default::default()
            };
            awaits |= match query(session, request).await {
                // Without a response, the output could end before an offloaded message.
                Err(failure @ Failure::NotDone(_)) => bail!(failure),
                // A consumer need not have the right to query.
                Err(_) => break,
                Ok(response) => response.messages.iter().any(|message| message.log_offset == 0),
            };
        }
        Ok(awaits)
    }
}

/// The command changes nothing, so no outcome is unknown.
fn failure(error: &raftmq_client::Error) -> Failure {
    send_message::failure(error).for_read()
}

/// Seeks to a time, and returns its offset.
async fn seek_to(consumer: &PullConsumer, queue: &MessageQueue, time: TimeArg) -> Result<i64> {
    let time = UNIX_EPOCH + Duration::from_millis(time.timestamp().0);
    let found = consumer.seek_to(queue, InitialOffset::Time(time)).await;
    Ok(found.map_err(|error| failure(&error))?)
}

fn report(read: &[MessageView]) -> Report {
    let mut rows = Rows::new(["broker", "queue", "offset", "message id", "tag", "body"]);
    let mut messages = Vec::new();
    for view in read {
        let message = Consumed {
            broker: view.queue().broker_name(),
            queue: view.queue().id(),
            offset: view.offset(),
            message_id: view.message_id(),
            content: Content::new(view.tag(), view.keys(), view.properties(), view.body()),
        };
        rows.push([
            message.broker.to_owned(),
            message.queue.to_string(),
            message.offset.to_string(),
            message.message_id.to_owned(),
            view.tag().unwrap_or_default().to_owned(),
            body::preview(view.body()),
        ]);
        messages.push(message);
    }

    Report::new(Output { messages }).rows(rows).line(format!("{} messages", read.len()))
}
