//! sendMessage.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use proto::{MessageGroup, Topic};
use raftmq_client::{ClientConfig, Error, Message, Outcome, Producer};
use serde::Serialize;

use crate::{
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Send {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// The body, as text.
    #[arg(short = 'p', long = "body")]
    body: String,
    /// Message keys for queries, separated by spaces.
    #[arg(short = 'k', long = "key")]
    keys: Option<String>,
    /// Message tag.
    #[arg(short = 'c', long = "tag", alias = "tags")]
    tag: Option<String>,
    /// User property, as NAME=VALUE; may be repeated.
    #[arg(long = "property", value_parser = property)]
    properties: Vec<(String, String)>,
    /// Message group; makes it an ordered message.
    #[arg(long = "messageGroup", conflicts_with_all = ["delay_ms", "delay_level"])]
    message_group: Option<MessageGroup>,
    /// Sends it to this lite topic of a LITE topic.
    #[arg(long = "liteTopic", conflicts_with_all = ["message_group", "delay_ms", "delay_level"])]
    lite_topic: Option<String>,
    /// Its priority in a PRIORITY topic; higher ones are delivered first.
    #[arg(long = "priority", conflicts_with_all = ["lite_topic", "message_group", "delay_ms", "delay_level"])]
    priority: Option<u32>,
    /// Delivery delay: milliseconds, or a duration such as 10m.
    #[arg(long = "delayMs", value_parser = proto::units::parse_millis::<u64>, conflicts_with = "delay_level")]
    delay_ms: Option<u64>,
    /// Delay level, 1 to 18: 1 is 1 s, 18 is 2 h.
    #[arg(long = "delayLevel", value_parser = clap::value_parser!(u8).range(1..=18))]
    delay_level: Option<u8>,
}

#[derive(Serialize)]
struct Sent<'a> {
    topic: &'a str,
    message_id: &'a str,
    offset: i64,
    recall_handle: Option<&'a str>,
}

fn property(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Send {
    /// Sends through an ordinary producer, with its retries.
    pub(crate) async fn run(self, config: ClientConfig) -> Result<Report> {
        if self.body.is_empty() {
            bail!("a message has a body; give one by -p");
        }
        let producer = Producer::builder(config).topic(self.topic.as_str());
        let producer = producer.build().await.map_err(|error| failure(&error))?;
        let topic = self.topic.clone();
        let receipt = producer.send(self.message()).await.map_err(|error| failure(&error));
        producer.close().await;
        let receipt = receipt?;

        let sent = Sent {
            topic: topic.as_str(),
            message_id: receipt.message_id(),
            offset: receipt.offset(),
            recall_handle: receipt.recall_handle(),
        };
        let mut rows = Rows::new(["topic", "message id", "offset", "recall handle"]);
        let handle = sent.recall_handle.unwrap_or_default();
        rows.push(
            [sent.topic, sent.message_id, &sent.offset.to_string(), handle].map(str::to_owned),
        );
        Ok(Report::new(sent).rows(rows))
    }

    fn message(self) -> Message {
        let mut message = Message::new(self.topic.as_str(), self.body);
        for key in self.keys.iter().flat_map(|keys| keys.split_whitespace()) {
            message = message.key(key);
        }
        if let Some(tag) = self.tag {
            message = message.tag(tag);
        }
        for (name, value) in self.properties {
            message = message.property(name, value);
        }
        if let Some(group) = self.message_group {
            message = message.message_group(group.as_str());
        }
        if let Some(name) = self.lite_topic {
            message = message.lite_topic(name);
        }
        if let Some(priority) = self.priority {
            message = message.priority(priority);
        }
        if let Some(ms) = self.delay_ms {
            message = message.deliver_after(Duration::from_millis(ms));
        }
        if let Some(level) = self.delay_level {
            message = message.delay_level(level.into());
        }
        message
    }
}

/// Converts an SDK error, keeping its outcome.
pub(crate) fn failure(error: &Error) -> Failure {
    match error.outcome() {
        Outcome::Rejected => Failure::Rejected(error.to_string()),
        Outcome::NotDone => Failure::NotDone(error.to_string()),
        Outcome::Unknown => Failure::Unknown(error.to_string()),
    }
}
