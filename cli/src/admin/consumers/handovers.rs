//! handoverStatus, releaseHandover.

use anyhow::{Result, bail};
use clap::{ArgGroup, Args};
use proto::{
    ConsumerGroup, Topic,
    admin::{
        Error, GroupTopic, HandoverBacklog, HeldQueue, ListHandoversRequest, ListHandoversResponse,
        error::Fate, operation::Kind,
    },
};
use serde_json::{Value, json};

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

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let listed = list(session, self.topic.as_ref(), self.group.as_ref()).await?;
        let mut report = Report::new(json!({
            "held": listed.held.iter().map(held_json).collect::<Vec<_>>(),
            "waiting_for": listed.backlogs.iter().map(backlog_json).collect::<Vec<_>>(),
            "unconfirmed": listed.unconfirmed,
        }));
        if !listed.held.is_empty() {
            report = report
                .line("these queues hold back the message groups that they have taken over:")
                .rows(held_rows(&listed.held));
        } else if listed.error.is_none() {
            report = report.line("no queue waits for a hand-over");
        }
        if !listed.backlogs.is_empty() {
            report = report
                .line("until these earlier messages are consumed:")
                .rows(backlog_rows(&listed.backlogs));
        }
        if !listed.unconfirmed.is_empty() {
            report = report.line(format!(
                "the sends that have moved to {} wait until every broker of the topic has the change",
                listed.unconfirmed.join(", ")
            ));
        }
        if listed.error.is_some() {
            report = report.line("held queues also wait for every broker that does not respond");
        }
        with_error(report, listed.error)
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

impl Release {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { topic, group, flags } = self;
        let names = GroupTopic { group: group.to_string(), topic: topic.to_string() };
        let question = format!("let {group} get messages of {topic} before earlier ones");
        let summary = flags.run(session, Kind::ReleaseHandover(names), |_| Some(question)).await?;

        let released: Vec<_> = summary.outcomes().flat_map(|one| one.released.clone()).collect();
        let report =
            Report::new(json!({ "released": released.iter().map(held_json).collect::<Vec<_>>() }));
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

/// The report on the brokers that responded is printed before the error of the others.
fn with_error(report: Report, error: Option<Error>) -> Result<Report> {
    match error {
        None => Ok(report),
        Some(error) if error.fate() == Fate::Rejected => bail!(Failure::Rejected(error.message)),
        Some(error) => Ok(report.not_done(error.message)),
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

fn held_rows(queues: &[HeldQueue]) -> Rows {
    let mut rows = Rows::new(["topic", "group", "broker", "queue", "unconsumed since the change"]);
    for queue in queues {
        rows.push([
            queue.topic.clone(),
            queue.group.clone(),
            queue.broker_name.clone(),
            queue.queue_id.to_string(),
            queue.messages.to_string(),
        ]);
    }
    rows
}

fn backlog_rows(backlogs: &[HandoverBacklog]) -> Rows {
    let mut rows =
        Rows::new(["topic", "group", "broker", "queue", "undelivered", "unacknowledged"]);
    for backlog in backlogs {
        rows.push([
            backlog.topic.clone(),
            backlog.group.clone(),
            backlog.broker_name.clone(),
            backlog.queue_id.to_string(),
            backlog.undelivered.to_string(),
            backlog.unacknowledged.to_string(),
        ]);
    }
    rows
}

fn held_json(queue: &HeldQueue) -> Value {
    json!({ "topic": queue.topic, "group": queue.group, "broker": queue.broker_name, "queue": queue.queue_id, "messages": queue.messages })
}

fn backlog_json(backlog: &HandoverBacklog) -> Value {
    json!({
        "topic": backlog.topic, "group": backlog.group, "broker": backlog.broker_name, "queue": backlog.queue_id,
        "undelivered": backlog.undelivered, "unacknowledged": backlog.unacknowledged,
    })
}
