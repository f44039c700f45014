//! deleteTopic.

use anyhow::Result;
use clap::Args;
use proto::{
    BrokerName, Topic,
    admin::{RetireTopic, change_request::Change, operation::Kind},
};
use serde::Serialize;

use super::{dry_run, forced_removal, queue_ranges};
use crate::{
    admin::{
        metadata::deletion,
        operation::{self, OperationFlags},
        session::{Session, change},
    },
    output::Report,
    terminal,
};

#[derive(Debug, Args)]
pub(crate) struct DeleteTopic {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Only in this cluster.
    #[arg(short = 'c', long = "clusterName", conflicts_with = "broker")]
    cluster: Option<String>,
    /// Only on this broker: the topic must be closed there (updateTopic -b BROKER -w 0) and all its
    /// messages there consumed.
    #[arg(short = 'b', long = "brokerName")]
    broker: Option<BrokerName>,
    /// With -b: deletes even if unconsumed messages remain, which are lost, or if the broker does
    /// not respond.
    #[arg(short = 'f', long = "force", requires = "broker")]
    force: bool,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
struct Removed<'a> {
    done: &'a str,
    topic: &'a str,
    broker: &'a str,
}

impl DeleteTopic {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        if let Some(broker) = &self.broker {
            return self.retire(session, broker).await;
        }
        let session = &session.within(self.cluster.as_deref()).await?;

        let topic = self.topic.as_str();
        let question = format!("delete topic {topic} with its messages");
        let summary = self.flags.run(session, Kind::DeleteTopic(topic.into()), |_| Some(question));
        Ok(deletion::report(&summary.await?, "topic", "topic", topic))
    }

    async fn retire(&self, session: &Session, broker: &BrokerName) -> Result<Report> {
        if self.force {
            forced_removal::warn(session, &self.topic, broker).await;
        }
        if self.flags.dry_run {
            return dry_run::removal(session, &self.topic, broker, self.force).await;
        }

        let with = self.loss(session, broker).await;
        self.flags.confirmation.get(&format!("delete topic {} from {broker}{with}", self.topic))?;
        let retire = RetireTopic {
            topic: self.topic.to_string(),
            broker_name: broker.to_string(),
            force: self.force,
        };
        let remains =
            operation::staying_after(session, Kind::DeleteTopic(self.topic.to_string())).await;
        change::change(session, Change::RetireTopic(retire)).await?;

        let json = Removed { done: "deleted", topic: self.topic.as_str(), broker: broker.as_str() };
        Ok(Report::new(json)
            .line(format!("topic {} deleted from {broker}", self.topic))
            .note(remains))
    }

    /// The messages that the question names. The deletion itself reports a broker that is down.
    async fn loss(&self, session: &Session, broker: &BrokerName) -> String {
        if self.force {
            return " with the messages that it has there".to_owned();
        }

        let queues = queue_ranges::list(session, &self.topic, Some(broker)).await;
        let messages = queue_ranges::messages(&queues.unwrap_or_default());
        if messages == 0 {
            return String::new();
        }

        let topic = &self.topic;
        terminal::warn(&format!(
            "this deletes {messages} messages of {topic} that can still be replayed"
        ));
        format!(" with its {messages} retained messages")
    }
}
