//! forgetTopic.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{ForgetTopicRequest, ForgetTopicResponse},
};
use serde_json::json;

use super::consumer_group;
use crate::{
    admin::{session::Session, ui::confirmation::Confirmation},
    failure::Failure,
    output::Report,
    terminal,
};

#[derive(Debug, Args)]
pub(crate) struct Forget {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// The topic that the consumer group no longer reads.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Counts the unread messages that it would give up, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The unread messages on each broker group on which the consumer group reads the topic.
type Unread = BTreeMap<String, u64>;

impl Forget {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { group, topic, .. } = &self;
        let counted = self.call(session, true).await?;
        if counted.is_empty() {
            if consumer_group::find(session, group).await?.is_none() {
                bail!(Failure::Rejected(format!("consumer group {group} does not exist")));
            }
            let line = format!("consumer group {group} does not read {topic}; nothing was changed");
            return Ok(self.report(&counted).line(line));
        }

        let count: u64 = counted.values().sum();
        if self.dry_run {
            return Ok(self.report(&counted).line(format!(
                "dry run: {group} would forget {topic}, and give up {count} unread messages"
            )));
        }
        self.confirmation
            .get(&format!("let {group} forget {topic}, and give up {count} unread messages"))?;

        let forgotten = self.call(session, false).await?;
        let given_up: u64 = forgotten.values().sum();
        Ok(self.report(&forgotten).line(format!(
            "consumer group {group} has forgotten {topic}, and given up {given_up} unread messages"
        )))
    }

    async fn call(&self, session: &Session, dry_run: bool) -> Result<Unread, Failure> {
        let request = ForgetTopicRequest {
            group: self.group.to_string(),
            topic: self.topic.to_string(),
            dry_run,
        };
        let call = session.call(request, |mut c, r| async move { c.forget_topic(r).await });
        let ForgetTopicResponse { error, unread } = Box::pin(call).await?;

        let unread = Unread::from_iter(unread);
        if error.is_some() && !unread.is_empty() {
            let brokers = Vec::from_iter(unread.keys().map(String::as_str)).join(", ");
            let count: u64 = unread.values().sum();
            terminal::warn(&format!(
                "{} has forgotten {} only on {brokers}, and given up {count} unread messages there",
                self.group, self.topic
            ));
        }
        Failure::of(error)?;
        Ok(unread)
    }

    fn report(&self, unread: &Unread) -> Report {
        Report::new(json!({
            "group": self.group.as_str(),
            "topic": self.topic.as_str(),
            "dry_run": self.dry_run,
            "unread": unread.values().sum::<u64>(),
            "brokers": Vec::from_iter(unread.keys()),
        }))
    }
}
