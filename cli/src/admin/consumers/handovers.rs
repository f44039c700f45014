//! handoverStatus, releaseHandover.

use anyhow::{Result, bail};
use clap::{ArgGroup, Args};
use proto::{
    ConsumerGroup, Topic,
    admin::{
        GroupTopic, HandoverBacklog, HeldQueue, ListHandoversRequest, ListHandoversResponse,
        error::Fate, operation::Kind,
    },
};
use serde::Serialize;

use crate::{
    admin::{
        operation::{self, OperationFlags},
        session::Session,
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true).multiple(true))]
pub(crate) struct Status {
    /// The topic, the consumer group, or both are required.
    #[arg(short = 't', long = "topic", group = "subject")]
    topic: Option<Topic>,
    #[arg(short = 'g', long = "groupName", group = "subject")]
    group: Option<ConsumerGroup>,
}

#[derive(Serialize)]
struct Handovers<'a> {
    held: &'a [Held<'a>],
    waiting_for: &'a [Backlog<'a>],
    unconfirmed: &'a [String],
}

#[derive(Serialize)]
struct Held<'a> {
    topic: &'a str,
    group: &'a str,
    broker: &'a str,
    queue: u32,
    messages: u64,
}

#[derive(Serialize)]
struct Backlog<'a> {
    topic: &'a str,
    group: &'a str,
    broker: &'a str,
    queue: u32,
    undelivered: u64,
    unacknowledged: u64,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let listed = list(session, self.topic.as_ref(), self.group.as_ref()).await?;
        let held = &Vec::from_iter(listed.held.iter().map(Held::of));
        let waiting_for = &Vec::from_iter(listed.backlogs.iter().map(Backlog::of));

        let mut report =
            Report::new(Handovers { held, waiting_for, unconfirmed: &listed.unconfirmed });
        if !held.is_empty() {
            report = report
                .line("these queues hold back the message groups that they have taken over:")
                .rows(held_rows(held));
        } else if listed.error.is_none() {
            report = report.line("no queue waits for a hand-over");
        }
        if !waiting_for.is_empty() {
            report = report
                .line("until these earlier messages are consumed:")
                .rows(backlog_rows(waiting_for));
        }
        if !listed.unconfirmed.is_empty() {
            report = report.line(format!(
                "the sends that have moved to {} wait until every broker of the topic has the change",
                listed.unconfirmed.join(", ")
            ));
        }

        // The report on the brokers that responded is printed before the error of the others.
        let Some(error) = listed.error else { return Ok(report) };
        if error.fate() == Fate::Rejected {
            bail!(Failure::Rejected(error.message));
        }
        let report = report.line("held queues also wait for every broker that does not respond");
        Ok(report.not_done(error.message))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Release {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
pub(super) struct Released<'a, T> {
    pub(super) released: &'a [T],
}

impl Release {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { topic, group, flags } = self;
        let names = GroupTopic { group: group.to_string(), topic: topic.to_string() };
        let question = format!("let {group} get messages of {topic} before earlier ones");
        let summary = flags.run(session, Kind::ReleaseHandover(names), |_| Some(question)).await?;

        let released: Vec<_> =
            summary.outcomes().flat_map(|one| &one.released).map(Held::of).collect();
        let report = Report::new(Released { released: &released });
        let report = if released.is_empty() {
            report.line("no queue was released")
        } else if summary.is_plan() {
            report.line("dry run: these queues would no longer wait:").rows(held_rows(&released))
        } else {
            report.line("these queues no longer wait:").rows(held_rows(&released))
        };
        Ok(operation::report(&summary, report))
    }
}

/// A line for consumerStatus, if messages may wait for a hand-over.
pub(super) async fn note(session: &Session, group: &ConsumerGroup) -> Option<String> {
    let held = list(session, None, Some(group)).await.ok()?.held;
    let queues = held.iter().filter(|queue| queue.messages > 0).count();
    (queues > 0).then(|| {
        format!("{queues} queue(s) hold messages back until earlier ones in other queues are consumed; see handoverStatus")
    })
}

/// The queues that wait, and their backlogs. With an error, any queue may wait for the missing part.
async fn list(
    session: &Session,
    topic: Option<&Topic>,
    group: Option<&ConsumerGroup>,
) -> Result<ListHandoversResponse, Failure> {
    let request = ListHandoversRequest {
        topic: topic.map(Topic::to_string).unwrap_or_default(),
        group: group.map(ConsumerGroup::to_string).unwrap_or_default(),
    };
    let mut listed = session.partial(request).await?;
    let ListHandoversResponse { held, backlogs, error, .. } = &mut listed;
    backlogs.retain(|backlog| held.iter().any(|queue| waits_for(queue, backlog)));
    held.retain(|queue| {
        error.is_some() || backlogs.iter().any(|backlog| waits_for(queue, backlog))
    });
    Ok(listed)
}

fn waits_for(queue: &HeldQueue, backlog: &HandoverBacklog) -> bool {
    queue.topic == backlog.topic
        && queue.group == backlog.group
        && backlog.placement_version < queue.placement_version
}

impl<'a> Held<'a> {
    fn of(held: &'a HeldQueue) -> Self {
        let HeldQueue { topic, group, broker_name: broker, .. } = held;
        Self { topic, group, broker, queue: held.queue_id, messages: held.messages }
    }
}

impl<'a> Backlog<'a> {
    fn of(backlog: &'a HandoverBacklog) -> Self {
        let HandoverBacklog { topic, group, broker_name: broker, .. } = backlog;
        let HandoverBacklog { queue_id: queue, undelivered, unacknowledged, .. } = *backlog;
        Self { topic, group, broker, queue, undelivered, unacknowledged }
    }
}

fn held_rows(queues: &[Held<'_>]) -> Rows {
    let mut rows = Rows::new(["topic", "group", "broker", "queue", "unconsumed since the change"]);
    for &Held { topic, group, broker, queue, messages } in queues {
        rows.push([
            topic.into(),
            group.into(),
            broker.into(),
            queue.to_string(),
            messages.to_string(),
        ]);
    }
    rows
}

fn backlog_rows(backlogs: &[Backlog<'_>]) -> Rows {
    let mut rows =
        Rows::new(["topic", "group", "broker", "queue", "undelivered", "unacknowledged"]);
    for backlog in backlogs {
        rows.push([
            backlog.topic.to_owned(),
            backlog.group.to_owned(),
            backlog.broker.to_owned(),
            backlog.queue.to_string(),
            backlog.undelivered.to_string(),
            backlog.unacknowledged.to_string(),
        ]);
    }
    rows
}
