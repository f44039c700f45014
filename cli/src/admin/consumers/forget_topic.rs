//! forgetTopic.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{GroupTopic, message_count::Kind::Unread, operation::Kind},
};
use raftmq_admin::Summary;
use serde::Serialize;

use super::consumer_group;
use crate::{
    admin::{
        operation::{self, OperationFlags},
        session::Session,
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Forget {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// The topic that the consumer group no longer reads.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
struct Forgotten<'a> {
    group: &'a str,
    topic: &'a str,
    dry_run: bool,
    unread: u64,
    brokers: Vec<String>,
}

impl Forget {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { group, topic, flags } = &self;
        let names = GroupTopic { group: group.to_string(), topic: topic.to_string() };
        let ask = |plan: &Summary| {
            let count = plan.count(Unread, group.as_str());
            let question =
                format!("let {group} forget {topic}, and give up {count} unread messages");
            (!plan.is_absent()).then_some(question)
        };
        let summary = flags.run(session, Kind::ForgetTopic(names), ask).await?;

        let count = summary.count(Unread, group.as_str());
        let line = if summary.is_absent() {
            if consumer_group::find(session, group).await?.is_none() {
                bail!(Failure::Rejected(format!("consumer group {group} does not exist")));
            }
            format!("consumer group {group} does not read {topic}; nothing was changed")
        } else if summary.is_plan() {
            format!("dry run: {group} would forget {topic}, and give up {count} unread messages")
        } else {
            format!(
                "consumer group {group} has forgotten {topic}, and given up {count} unread messages"
            )
        };

        let json = Forgotten {
            group: group.as_str(),
            topic: topic.as_str(),
            dry_run: flags.dry_run,
            unread: count,
            brokers: summary.brokers(),
        };
        Ok(operation::report(&summary, Report::new(json).line(line)))
    }
}
