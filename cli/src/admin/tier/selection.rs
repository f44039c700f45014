//! The broker groups that a command reads, and the report of those that fail.

use anyhow::{Result, bail};
use clap::Args;
use proto::Topic;
use serde::Serialize;

use crate::{
    admin::{
        session::{Session, nodes::BrokerSelector},
        topics::lookup,
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(super) struct Selection {
    #[command(flatten)]
    of: BrokerSelector,
    /// Only this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
}

impl Selection {
    /// Empty for all topics.
    pub(super) fn topic(&self) -> String {
        self.topic.as_ref().map(Topic::to_string).unwrap_or_default()
    }

    /// The selected broker groups that have the topic; at least one.
    pub(super) async fn brokers(&self, session: &Session) -> Result<Vec<String>> {
        let mut brokers = self.of.brokers(session).await?;
        if brokers.is_empty() {
            bail!(Failure::NotDone(format!("{} knows no broker", session.address())));
        }
        let Some(name) = &self.topic else { return Ok(brokers) };
        let hosts = lookup::find(session, name).await?.unwrap_or_default().placement;
        brokers.retain(|broker| hosts.iter().any(|host| host.broker_name == *broker));
        if brokers.is_empty() {
            bail!(Failure::Rejected(format!(
                "no selected broker has the topic {name}, or this user may not see it"
            )));
        }
        Ok(brokers)
    }
}

/// The output of a command that reads several broker groups.
#[derive(Serialize)]
pub(super) struct Results<'a, T> {
    pub(super) brokers: &'a [T],
    pub(super) errors: &'a Errors,
}

/// The broker groups whose results are missing or incomplete.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub(super) struct Errors {
    by_broker: Vec<BrokerError>,
    #[serde(skip)]
    has_rejection: bool,
}

#[derive(Serialize)]
struct BrokerError {
    broker: String,
    error: String,
}

impl Errors {
    pub(super) fn push(&mut self, broker: &str, failure: &Failure) {
        self.has_rejection |= matches!(failure, Failure::Rejected(_));
        let error = failure.reason().to_owned();
        self.by_broker.push(BrokerError { broker: broker.to_owned(), error });
    }

    /// Lists the errors, and makes the command fail unless it does already.
    pub(super) fn add_to(&self, mut report: Report) -> Report {
        for BrokerError { broker, error } in &self.by_broker {
            report = report.line(format!("{broker}: error: {error}"));
        }
        if self.by_broker.is_empty() || report.failure().is_some() {
            return report;
        }
        let brokers: Vec<&str> = self.by_broker.iter().map(|failed| &*failed.broker).collect();
        let why = format!("the result is incomplete for {}", brokers.join(", "));
        if self.has_rejection { report.failing(why) } else { report.not_done(why) }
    }
}
