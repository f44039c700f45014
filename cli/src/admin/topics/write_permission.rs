//! wipeWritePerm, addWritePerm: all topics of a broker at once.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    Topic,
    admin::{TopicHost, TopicInfo, TopicSpec},
    queues::{can_read, is_internal, permission},
    v2::Permission,
};
use serde::Serialize;

use super::{lookup, queue_counts};
use crate::{
    admin::{
        session::{Session, resolve, specs},
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Wipe {
    /// The broker's name. Its stored messages are still delivered.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Wiped<'a> {
    broker: &'a str,
    closed: &'a [String],
    alone: &'a [String],
}

impl Wipe {
    /// Topics with no other writable broker stay open: closing them would stop producers.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let (elsewhere, alone) = open_topics(session, &broker).await?;
        if !elsewhere.is_empty() {
            let many = elsewhere.len();
            preview_closing(session, &elsewhere, &broker, &self.confirmation).await?;
            self.confirmation
                .get(&format!("remove write permission on {broker} from {many} topics"))?;
        }
        let mut closed = Vec::new();
        for topic in elsewhere {
            closed.push(put(session, topic, &broker, 0, None).await?);
        }

        let line = if closed.is_empty() {
            format!("nothing was closed on {broker}")
        } else {
            format!("{broker} is no longer writable for {}", listed(&closed))
        };
        let report =
            Report::new(Wiped { broker: &broker, closed: &closed, alone: &alone }).line(line);
        Ok(if alone.is_empty() { report } else { report.failing(only_writable(&broker, &alone)) })
    }
}

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// The broker's name.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
}

#[derive(Serialize)]
struct Reopened<'a> {
    broker: &'a str,
    opened: &'a [String],
}

impl Add {
    /// Restores each topic's previous write count. A topic that an earlier release closed gets the
    /// highest count of the other brokers. One that `reassignTopic` has moved away stays closed.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let mut counts = queue_counts::list(session, "").await?;
        counts.retain(|config| config.broker_name == broker);
        let mut opened = Vec::new();
        for topic in lookup::topics(session).await? {
            if queues(&topic, &broker) != Some(0) {
                continue;
            }
            let most = topic.placement.iter().map(|placement| placement.queues).max();
            let before = counts.iter().find(|config| config.topic == lookup::name(&topic));
            let placement = before.and_then(|config| config.keys.as_ref()?.placement.as_ref());
            let is_former = placement.is_some_and(|placement| {
                placement.former.iter().any(|former| former.broker_name == broker)
            });
            if is_former {
                continue;
            }
            let last = before.map(|config| config.last_write_queues).filter(|last| *last > 0);
            // If it has write queues, it is closed by its permission.
            let read_only = before.filter(|config| config.write_queues > 0);
            let permission = read_only.map(|config| permission(can_read(config.allowed()), true));
            let write = last.or(most).unwrap_or(0).max(1);
            opened.push(put(session, topic, &broker, write, permission).await?);
        }
        let line = if opened.is_empty() {
            format!("nothing was closed on {broker}")
        } else {
            format!("{broker} is writable again for {}", listed(&opened))
        };
        Ok(Report::new(Reopened { broker: &broker, opened: &opened }).line(line))
    }
}

pub(crate) async fn one_broker(session: &Session, name: &str) -> Result<String> {
    let mut names = resolve::broker_names(session, name).await?;
    if names.len() > 1 {
        bail!("-b names {} brokers; name one", names.len());
    }
    Ok(names.remove(0))
}

/// The topics that are writable on a broker: those also writable elsewhere, and the names of the
/// rest. Retry and dead-letter topics are left out, because the messages that the broker still
/// delivers may move there.
pub(crate) async fn open_topics(
    session: &Session,
    broker: &str,
) -> Result<(Vec<TopicInfo>, Vec<String>), Failure> {
    let mut open = lookup::topics(session).await?;
    open.retain(|topic| {
        let is_internal = lookup::name(topic).parse::<Topic>().is_ok_and(|name| is_internal(&name));
        queues(topic, broker) > Some(0) && !is_internal
    });
    let (elsewhere, alone): (Vec<_>, Vec<_>) = open.into_iter().partition(|topic| {
        topic
            .placement
            .iter()
            .any(|placement| placement.broker_name != broker && placement.queues > 0)
    });
    Ok((elsewhere, alone.iter().map(|topic| lookup::name(topic).to_owned()).collect()))
}

pub(crate) fn only_writable(broker: &str, topics: &[String]) -> String {
    format!(
        "{broker} is the only writable broker of {}: add another one first with \
         updateTopic -t TOPIC -b BROKER",
        listed(topics)
    )
}

/// The topic's write count on a broker; `None` if the broker does not host it.
fn queues(topic: &TopicInfo, broker: &str) -> Option<u32> {
    let placement = topic.placement.iter().find(|placement| placement.broker_name == broker)?;
    Some(placement.queues)
}

/// Sets the topic's write count on a broker, and returns the topic's name.
pub(crate) async fn put(
    session: &Session,
    topic: TopicInfo,
    broker: &str,
    queues: u32,
    permission: Option<Permission>,
) -> Result<String, Failure> {
    let name = topic.config.unwrap_or_default().topic;
    specs::alter(session, specs::topic_request(change(&name, broker, queues, permission))).await?;
    Ok(name)
}

/// Prints the warnings of closing the topics on a broker, if a user will be asked to confirm it.
pub(crate) async fn preview_closing(
    session: &Session,
    topics: &[TopicInfo],
    broker: &str,
    confirmation: &Confirmation,
) -> Result<(), Failure> {
    for topic in topics.iter().filter(|_| confirmation.is_interactive()) {
        let closing = change(lookup::name(topic), broker, 0, None);
        specs::preview(session, specs::topic_request(closing)).await?;
    }
    Ok(())
}

fn change(topic: &str, broker: &str, queues: u32, permission: Option<Permission>) -> TopicSpec {
    let host = TopicHost {
        broker_name: broker.to_owned(),
        write_queues: Some(queues),
        permission: permission.map(Into::into),
        ..Default::default()
    };
    TopicSpec { topic: topic.to_owned(), hosts: vec![host], ..Default::default() }
}

pub(crate) fn listed(topics: &[String]) -> String {
    match topics {
        [one] => format!("topic {one}"),
        all => format!("{} topics ({})", all.len(), all.join(", ")),
    }
}
