//! retireBroker: removes every topic from a broker group without losing a message.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use proto::{
    Topic,
    admin::{
        ListPendingRequest, ListPendingResponse, Pending, RetireTopic, change_request::Change,
    },
    queues::is_internal,
    trace,
};
use serde::Serialize;

use super::outputs::Count;
use crate::{
    admin::{
        session::{Session, change},
        topics::{lookup, queue_counts, write_permission},
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::{Report, Rows},
    terminal,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct Retire {
    /// The broker's name.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
    /// Waits this long for consumers to drain the broker.
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 0, value_parser = proto::units::parse_seconds::<u32>)]
    wait: u32,
    /// Also waits until retention has removed the consumed messages, so that they can be replayed
    /// until then.
    #[arg(long = "keepHistory")]
    keep_history: bool,
    /// Deletes the consumed messages, which a reset or a broadcasting consumer that is offline may
    /// still need.
    #[arg(long = "deleteHistory", conflicts_with = "keep_history")]
    delete_history: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Default, Serialize)]
struct Retirement<'a> {
    broker: &'a str,
    retired: bool,
    removed: &'a [String],
    pending: Vec<Count<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_messages: Option<u64>,
}

impl Retire {
    /// Nothing is removed before everything is drained: a redrive needs the original topics.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = write_permission::one_broker(session, &self.broker).await?;
        let (open, alone) = write_permission::open_topics(session, &broker).await?;
        if !alone.is_empty() {
            bail!(Failure::Rejected(write_permission::only_writable(&broker, &alone)));
        }
        let history = list_pending(session, &broker).await?.history;
        self.check_history(&broker, &history).context("nothing was changed")?;

        write_permission::preview_closing(session, &open, &broker, &self.confirmation).await?;
        let mut question = format!("close {broker} for sends, and remove its topics once drained");
        if !self.keep_history && !history.is_empty() {
            terminal::warn(&describe_history(&broker, &history));
            question += ", with their history";
        }
        self.confirmation.get(&question)?;
        for topic in open {
            write_permission::put(session, topic, &broker, 0, None).await?;
        }

        let until = Instant::now() + Duration::from_secs(self.wait.into());
        let history = loop {
            let ListPendingResponse { mut pending, mut history, .. } =
                list_pending(session, &broker).await?;
            if self.keep_history {
                pending.append(&mut history);
            }
            if pending.is_empty() {
                break history;
            }
            if Instant::now() >= until {
                return Ok(waiting(&broker, &pending));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // Messages may have arrived since the first check.
        self.check_history(&broker, &history)
            .with_context(|| format!("{broker} is closed for sends, but keeps its topics"))?;

        let removed = topics_of(session, &broker).await?;
        for topic in &removed {
            let retire =
                RetireTopic { topic: topic.clone(), broker_name: broker.clone(), force: false };
            change::change(session, Change::RetireTopic(retire)).await?;
        }
        let deleted: u64 = history.iter().map(|kept| kept.count).sum();
        let mut report = Report::new(Retirement {
            broker: &broker,
            retired: true,
            removed: &removed,
            pending: Vec::new(),
            deleted_messages: Some(deleted),
        });
        if !removed.is_empty() {
            let topics = write_permission::listed(&removed);
            report = report.line(format!("removed {topics}, with {deleted} consumed messages"));
        }
        Ok(report.line(format!("{broker} is retired: it hosts no topic, and can be stopped")))
    }

    /// No broker can tell whether a broadcasting consumer that is offline still needs a message.
    /// Traces are nobody's to consume.
    fn check_history(&self, broker: &str, history: &[Pending]) -> Result<(), Failure> {
        let has_messages = history.iter().any(|kept| kept.topic != trace::TOPIC);
        if !has_messages || self.keep_history || self.delete_history {
            return Ok(());
        }

        Err(Failure::Rejected(format!(
            "{}. A broadcasting consumer that is offline may not have read them. Wait until they \
             expire with --keepHistory, or save them with exportMessages -a {broker} and give them \
             up with --deleteHistory",
            describe_history(broker, history)
        )))
    }
}

fn describe_history(broker: &str, history: &[Pending]) -> String {
    let messages: u64 = history.iter().map(|kept| kept.count).sum();
    let topics: Vec<_> =
        history.iter().map(|kept| format!("{} of {}", kept.count, kept.topic)).collect();
    format!(
        "retiring {broker} deletes {messages} messages that could be replayed until they expire ({})",
        topics.join(", ")
    )
}

pub(crate) async fn pending(session: &Session, broker: &str) -> Result<Vec<Pending>, Failure> {
    Ok(list_pending(session, broker).await?.pending)
}

async fn list_pending(session: &Session, broker: &str) -> Result<ListPendingResponse, Failure> {
    session.call(ListPendingRequest { broker_name: broker.to_owned() }).await
}

/// The topics that the broker has or that a route places there. Each comes before the topics that
/// its messages could still move to: ordinary topics, then retries, then dead letters.
async fn topics_of(session: &Session, broker: &str) -> Result<Vec<String>, Failure> {
    let hosted = queue_counts::list(session, "").await?.into_iter();
    let mut names: Vec<_> =
        hosted.filter(|config| config.broker_name == broker).map(|config| config.topic).collect();
    for info in lookup::topics(session).await? {
        if info.placement.iter().any(|placement| placement.broker_name == broker) {
            names.push(lookup::name(&info).to_owned());
        }
    }
    names.sort_by_cached_key(|name| {
        let kind =
            name.parse::<Topic>().ok().map(|topic| (is_internal(&topic), topic.is_dead_letters()));
        (kind, name.clone())
    });
    names.dedup();
    Ok(names)
}

fn waiting(broker: &str, pending: &[Pending]) -> Report {
    let mut rows = Rows::new(["topic", "waiting for"]);
    let mut listed = Vec::new();
    for entry in pending {
        rows.push([entry.topic.clone(), entry.to_string()]);
        let kind = entry.kind().as_str_name().to_lowercase();
        listed.push(Count { kind, topic: &entry.topic, group: &entry.group, count: entry.count });
    }
    let output = Retirement { broker, pending: listed, ..Retirement::default() };
    Report::new(output).rows(rows).failing(format!(
        "{broker} is closed for sends but not drained; repeat the command, or add --wait SECONDS"
    ))
}
