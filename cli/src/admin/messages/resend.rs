//! resendMessage.

use anyhow::{Result, bail, ensure};
use clap::Args;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{
        QueryMessagesRequest, QueuePlace, ResendDeadLettersRequest, ResendMessageRequest,
        StoredMessage, query_messages_request::By,
    },
};
use serde_json::json;

use super::{query::query_with_cause, scan::dead_letter_topic, tier_search::Found};
use crate::{admin::session::Session, failure::Failure, output::Report};

#[derive(Debug, Args)]
pub(crate) struct Resend {
    /// The consumer group that gets it; no other does.
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// The message's topic, or %DLQ%GROUP for a dead letter.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// The message's id.
    #[arg(short = 'i', long = "msgId", required_unless_present = "offset")]
    id: Option<String>,
    /// In place of the id: its broker, with -q and -o.
    #[arg(short = 'b', long = "brokerName", requires = "offset")]
    broker: Option<BrokerName>,
    /// Its queue.
    #[arg(short = 'q', long = "queueId", requires = "offset")]
    queue: Option<u32>,
    /// Its offset.
    #[arg(short = 'o', long = "offset", requires_all = ["broker", "queue"], conflicts_with = "id")]
    offset: Option<u64>,
}

impl Resend {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { group, topic, .. } = &self;
        let stored = self.find(session).await?;
        let error = if topic.is_dead_letters() {
            ensure!(*topic == dead_letter_topic(group), "{topic} has no dead letters of {group}");
            let mut request =
                ResendDeadLettersRequest { group: group.to_string(), ..Default::default() };
            request.broker_name.clone_from(&stored.broker_name);
            request.offsets = vec![stored.offset];
            let call =
                session.call(request, |mut c, r| async move { c.resend_dead_letters(r).await });
            let resent = call.await?;
            let why = "the dead letter was resent before, or its topic was deleted";
            ensure!(resent.count > 0 || resent.error.is_some(), Failure::Rejected(why.into()));
            resent.error
        } else {
            let mut request = ResendMessageRequest {
                group: group.to_string(),
                topic: topic.to_string(),
                ..Default::default()
            };
            request.broker_name.clone_from(&stored.broker_name);
            request.queue_id = stored.queue_id;
            request.offset = stored.offset;
            session.call(request, |mut c, r| async move { c.resend_message(r).await }).await?.error
        };
        Failure::of(error)?;
        let id = stored
            .message
            .and_then(|message| message.system_properties)
            .unwrap_or_default()
            .message_id;
        let line = format!("message {id} resent to {group}");
        let json = json!({
            "group": group.as_str(), "topic": topic.as_str(), "id": id, "broker": stored.broker_name,
            "queue": stored.queue_id, "offset": stored.offset,
        });
        Ok(Report::new(json).line(line))
    }

    async fn find(&self, session: &Session) -> Result<StoredMessage> {
        let place =
            QueuePlace { queue_id: self.queue.unwrap_or(0), offset: self.offset.unwrap_or(0) };
        let request = QueryMessagesRequest {
            topic: self.topic.to_string(),
            broker_name: self.broker.as_ref().map(BrokerName::to_string).unwrap_or_default(),
            by: Some(self.id.clone().map_or(By::Place(place), By::MessageId)),
            ..Default::default()
        };
        let mut found = Found::of(query_with_cause(session, request.clone()).await)?;
        if self.id.is_some() {
            found.complete(session, &request, 1).await;
        }
        let mut messages = found.response.messages;
        if let [_, _, ..] = messages[..] {
            let place = |stored: &StoredMessage| {
                format!("-b {} -q {} -o {}", stored.broker_name, stored.queue_id, stored.offset)
            };
            let places = messages.iter().map(place).collect::<Vec<_>>().join(", or ");
            bail!("{} messages have this id; choose one with {places}", messages.len());
        }
        match (messages.pop(), found.problem) {
            (Some(only), _) => Ok(only),
            (None, Some(why)) => bail!(Failure::NotDone(why)),
            (None, None) => bail!(Failure::Rejected(format!("{} has no such message", self.topic))),
        }
    }
}
