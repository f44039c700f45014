//! resendMessage.

use std::num::NonZeroU32;

use anyhow::{Result, bail, ensure};
use clap::{ArgGroup, Args};
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{
        DeadLetterPlace, QueryMessagesRequest, QueuePlace, ResendDeadLetters, ResendMessage,
        StoredMessage, message_count::Kind::Resent, operation::Kind, query_messages_request::By,
    },
};
use raftmq_admin::Summary;
use serde::Serialize;

use super::{
    fields::id_of, query::query_with_cause, scan::dead_letter_topic, selection::Filters,
    tier_search::Found,
};
use crate::{
    admin::{
        operation::{self, OperationFlags},
        session::Session,
        ui::time::TimeArg,
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("selection")
        .args(["begin", "end", "tags", "key", "sql"])
        .multiple(true)
        .conflicts_with_all(["id", "offset"])
)]
pub(crate) struct Resend {
    /// The consumer group that gets it; no other does.
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// The message's topic, or %DLQ%GROUP for a dead letter.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// The message's id.
    #[arg(short = 'i', long = "msgId", required_unless_present_any = ["offset", "selection"])]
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
    /// In place of one message: all that were stored at this time or later, such as -1h.
    #[arg(long = "beginTimestamp", allow_hyphen_values = true)]
    begin: Option<TimeArg>,
    /// All that were stored before this time.
    #[arg(short = 'e', long = "endTimestamp", allow_hyphen_values = true)]
    end: Option<TimeArg>,
    #[command(flatten)]
    filters: Filters,
    /// At most this many messages a second [default: no limit].
    #[arg(long, requires = "selection")]
    rate: Option<NonZeroU32>,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Output<'a> {
    One { group: &'a str, topic: &'a str, id: &'a str, broker: &'a str, queue: u32, offset: u64 },
    Matches { group: &'a str, topic: &'a str, dry_run: bool, count: u64 },
}

impl Resend {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        if self.id.is_some() || self.offset.is_some() {
            self.resend_one(session).await
        } else {
            self.resend_matches(session).await
        }
    }

    async fn resend_one(&self, session: &Session) -> Result<Report> {
        let Self { group, topic, .. } = self;
        let stored = self.find(session).await?;
        let StoredMessage { queue_id, offset, .. } = stored;
        let broker_name = stored.broker_name.clone();

        let resend = if topic.is_dead_letters() {
            ensure!(*topic == dead_letter_topic(group), "{topic} has no dead letters of {group}");
            let letters = vec![DeadLetterPlace { broker_name, offset }];
            Kind::ResendDeadLetters(ResendDeadLetters { group: group.to_string(), letters })
        } else {
            Kind::ResendMessage(ResendMessage { broker_name, queue_id, offset, ..self.request() })
        };
        let summary = self.flags.run_unasked(session, resend).await?;
        if summary.effects().is_empty() {
            let why = operation::staying_note(&summary);
            bail!(Failure::Rejected(
                why.unwrap_or_else(|| "the dead letter was resent before".into())
            ));
        }

        let id = id_of(&stored);
        let line = if summary.is_plan() {
            format!("dry run: would resend message {id} to {group}")
        } else {
            format!("message {id} resent to {group}")
        };
        let output = Output::One {
            group: group.as_str(),
            topic: topic.as_str(),
            id,
            broker: &stored.broker_name,
            queue: queue_id,
            offset,
        };
        Ok(Report::new(output).line(line))
    }

    async fn resend_matches(&self, session: &Session) -> Result<Report> {
        let Self { group, topic, .. } = self;
        ensure!(!topic.is_dead_letters(), "dlqRedrive resends a selection of dead letters");

        let [begin, end] = [self.begin, self.end].map(|time| time.map(|time| time.timestamp().0));
        let selection = self.filters.between(begin, end);
        self.filters.check(&selection)?;

        let resend = Kind::ResendMessage(ResendMessage {
            selection: Some(selection),
            rate: self.rate.map_or(0, NonZeroU32::get),
            ..self.request()
        });
        let in_words = |summary: &Summary| {
            format!("{} messages of {topic} to {group}", summary.count(Resent, group.as_str()))
        };
        let ask = |plan: &Summary| Some(format!("resend {}", in_words(plan)));
        let summary = self.flags.run(session, resend, ask).await?;

        let verb = if summary.is_plan() { "dry run: would resend" } else { "resent" };
        let output = Output::Matches {
            group: group.as_str(),
            topic: topic.as_str(),
            dry_run: summary.is_plan(),
            count: summary.count(Resent, group.as_str()),
        };
        let report = Report::new(output).line(format!("{verb} {}", in_words(&summary)));
        Ok(operation::report_resent(&summary, report))
    }

    fn request(&self) -> ResendMessage {
        let group = self.group.to_string();
        ResendMessage { group, topic: self.topic.to_string(), ..Default::default() }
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
