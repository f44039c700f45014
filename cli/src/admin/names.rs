//! Reports the topics and consumer groups of a command line that do not exist.

use anyhow::{Result, bail};
use clap::ArgMatches;
use proto::{ConsumerGroup, Topic, admin::DescribeTopicRequest, lookup::Lookup, text::nearest};

use super::{
    consumers::{connections::connections, consumer_group, progress},
    session::Session,
    topics::lookup,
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
            | "discardDeadLetters" | "listLiteTopics" | "popInflight" | "producerConnection"
            | "statsAll" | "txList" => Check::Before,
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
            if finds_nothing(session, Lookup::of_group(group)).await
                && !progress::has_obstacles(session, group).await
            {
                let known = consumer_group::groups(session).await.unwrap_or_default();
                let known = known.iter().map(|config| config.group.as_str());
                return Some(missing("consumer group", group.as_str(), known));
            }
        }
        for name in &self.topics {
            if finds_nothing(session, Lookup::of_topic(name)).await {
                let known = lookup::topics(session).await.unwrap_or_default();
                return Some(missing("topic", name.as_str(), known.iter().map(lookup::name)));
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

async fn finds_nothing(session: &Session, lookups: Vec<Lookup>) -> bool {
    for lookup in lookups {
        let is_empty = match lookup {
            Lookup::Topic(name) => {
                let request = DescribeTopicRequest { topic: name.to_string() };
                let call = session.partial(request);
                call.await.is_ok_and(|response| {
                    matches!(Failure::of(response.error), Err(Failure::Rejected(_)))
                })
            }
            Lookup::Settings(group) => {
                consumer_group::find(session, &group).await.is_ok_and(|config| config.is_none())
            }
            Lookup::Offsets(group) => consumer_group::queues(session, group.as_str(), None)
                .await
                .is_ok_and(|queues| queues.is_empty()),
            Lookup::Members(group) => connections(session).await.is_ok_and(|response| {
                response.connections.iter().all(|c| c.group != group.as_str())
            }),
        };
        if !is_empty {
            return false;
        }
    }
    true
}
