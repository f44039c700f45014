//! Reports the topics and consumer groups of a command line that do not exist.

use anyhow::{Result, bail};
use clap::ArgMatches;
use proto::{ConsumerGroup, Topic, admin::DescribeTopicRequest, name::owning_group, text::nearest};

use super::{
    consumers::{connections::connections, consumer_group},
    session::Session,
    topics::topic,
};
use crate::{failure::Failure, output::Report, terminal};

/// When a command's names are looked up.
#[derive(Default, PartialEq, Eq)]
enum Check {
    /// The command creates them.
    #[default]
    Never,
    /// The servers would return an empty result, or offsets of 0.
    Before,
    /// The command is valid without them, so a missing one is only a warning.
    Warn,
    /// The servers reject them, but suggest nothing.
    AfterRejection,
}

/// The values of all flags that take a topic or a consumer group.
#[derive(Default)]
pub(super) struct Names {
    check: Check,
    topics: Vec<Topic>,
    groups: Vec<ConsumerGroup>,
}

impl Names {
    pub(super) fn of(matches: &ArgMatches) -> Self {
        let Some((command, flags)) = matches.subcommand() else { return Self::default() };
        let check = match command {
            "updateTopic" | "updateSubGroup" => Check::Never,
            "cloneGroupOffset" | "consumerConnection" | "consumerProgress" | "dlqRedrive"
            | "listLiteTopics" | "popInflight" | "producerConnection" | "statsAll" | "txList" => {
                Check::Before
            }
            "deleteSubGroup" | "deleteTopic" | "updateQuota" => Check::Warn,
            _ => Check::AfterRejection,
        };
        // Its consumer group serves only for access control.
        let groups = if command == "consumeMessage" { Vec::new() } else { values(flags) };
        Self { check, topics: values(flags), groups }
    }

    /// Runs the command, unless a name is known not to exist.
    pub(super) async fn check(
        &self,
        session: &Session,
        command: impl Future<Output = Result<Report>>,
    ) -> Result<Report> {
        if matches!(self.check, Check::Before | Check::Warn)
            && let Some(why) = self.first_missing(session).await
        {
            match self.check {
                Check::Warn => terminal::warn(&why),
                _ => bail!(Failure::Rejected(why)),
            }
        }
        let result = command.await;
        if self.check == Check::AfterRejection
            && let Err(error) = &result
            && matches!(error.downcast_ref(), Some(Failure::Rejected(_)))
            && let Some(why) = self.first_missing(session).await
        {
            bail!(Failure::Rejected(why));
        }
        result
    }

    /// A failed or forbidden lookup proves nothing, and leaves the result to the command.
    async fn first_missing(&self, session: &Session) -> Option<String> {
        for group in &self.groups {
            if lacks_group(session, group).await {
                let known = consumer_group::groups(session).await.unwrap_or_default();
                let known = known.iter().map(|it| it.group.as_str());
                return Some(missing("consumer group", group.as_str(), known));
            }
        }
        for name in self.topics.iter().map(Topic::as_str) {
            // A consumer group's retry and dead-letter topics appear with their first message.
            if let Some(Ok(owner)) = owning_group(name).map(str::parse)
                && !lacks_group(session, &owner).await
            {
                continue;
            }
            if lacks_topic(session, name.to_owned()).await {
                let known = topic::topics(session).await.unwrap_or_default();
                return Some(missing("topic", name, known.iter().map(topic::name)));
            }
        }
        None
    }
}

fn values<T: Clone + Send + Sync + 'static>(flags: &ArgMatches) -> Vec<T> {
    flags.ids().filter_map(|id| flags.try_get_one::<T>(id.as_str()).ok()?).cloned().collect()
}

fn missing<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> String {
    match nearest(name, known) {
        Some(nearest) => format!("{kind} {name} does not exist; did you mean {nearest}?"),
        None => format!("{kind} {name} does not exist"),
    }
}

async fn lacks_topic(session: &Session, topic: String) -> bool {
    let request = DescribeTopicRequest { topic };
    let response = session.call(request, |mut c, r| async move { c.describe_topic(r).await }).await;
    response.is_ok_and(|it| matches!(Failure::of(it.error), Err(Failure::Rejected(_))))
}

/// Offsets and dead letters outlast a group's settings, and broadcasting consumers store nothing.
async fn lacks_group(session: &Session, group: &ConsumerGroup) -> bool {
    let name = group.as_str();
    consumer_group::find(session, group).await.is_ok_and(|it| it.is_none())
        && consumer_group::queues(session, name, None).await.is_ok_and(|it| it.is_empty())
        && connections(session).await.is_ok_and(|it| it.connections.iter().all(|c| c.group != name))
        && lacks_topic(session, format!("%DLQ%{name}")).await
}
