//! tierStatus.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use indicatif::HumanBytes;
use proto::admin::{DamagedObject, TierStatusRequest, TierStatusResponse, TopicTierStatus};
use serde::{Serialize, Serializer};

use super::{
    damage,
    selection::{Errors, Results, Selection},
};
use crate::{
    admin::{session::Session, topics::retention::in_words},
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    selection: Selection,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let brokers = self.selection.brokers(session).await?;
        let results = join_all(brokers.iter().map(|broker| self.read(session, broker))).await;
        let mut all = Vec::new();
        let mut errors = Errors::default();
        for (broker, result) in brokers.iter().zip(results) {
            match result {
                Ok(status) => all.push(BrokerStatus { broker, status }),
                Err(failure) => errors.push(broker, &failure),
            }
        }

        let report = Report::new(Results { brokers: &all, errors: &errors });
        Ok(errors.add_to(all.iter().fold(report, describe)))
    }

    async fn read(&self, session: &Session, broker: &str) -> Result<TierStatusResponse, Failure> {
        let request =
            TierStatusRequest { broker_name: broker.to_owned(), topic: self.selection.topic() };
        let mut status = session.call(request).await?;
        status.topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        Ok(status)
    }
}

#[derive(Serialize)]
struct BrokerStatus<'a> {
    broker: &'a str,
    #[serde(flatten, with = "StatusFields")]
    status: TierStatusResponse,
}

#[derive(Serialize)]
#[serde(remote = "TierStatusResponse")]
struct StatusFields {
    url: String,
    local_time_ms: u64,
    problem: String,
    #[serde(serialize_with = "serialize_topics")]
    topics: Vec<TopicTierStatus>,
    dropped_objects: u64,
    readers: Vec<String>,
    has_inherited_objects: bool,
    #[serde(serialize_with = "damage::serialize_all")]
    damaged: Vec<DamagedObject>,
}

#[derive(Serialize)]
#[serde(remote = "TopicTierStatus")]
struct TopicFields {
    topic: String,
    uploads: bool,
    local_time_ms: u64,
    local_bytes: u64,
    objects: u64,
    tiered_bytes: u64,
    offloaded_messages: u64,
    offloaded_bytes: u64,
    pending_messages: u64,
    upload_lag_ms: u64,
}

fn serialize_topics<S: Serializer>(topics: &[TopicTierStatus], out: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Topic<'a>(#[serde(with = "TopicFields")] &'a TopicTierStatus);

    out.collect_seq(topics.iter().map(Topic))
}

fn describe(report: Report, BrokerStatus { broker, status }: &BrokerStatus<'_>) -> Report {
    let mut report = report.line(match status.url.as_str() {
        "" => format!("{broker}: tiered storage is off; its leader has no tier.url"),
        url => {
            format!("{broker}: {url}; messages stay local for {}", in_words(status.local_time_ms))
        }
    });
    if !status.problem.is_empty() {
        report = report.line(format!("problem: {}", status.problem));
    }
    if !status.topics.is_empty() {
        report = report.rows(topic_rows(status));
    }
    if status.dropped_objects > 0 {
        report = report.line(format!("objects that await deletion: {}", status.dropped_objects));
    }
    for reader in &status.readers {
        report = report.line(format!("they are kept for the restored broker group of {reader}"));
    }
    if status.has_inherited_objects {
        report =
            report.line("objects from before the restore are not deleted until adoptTierObjects");
    }
    status.damaged.iter().fold(report, damage::describe)
}

fn topic_rows(status: &TierStatusResponse) -> Rows {
    let mut rows = Rows::new([
        "topic",
        "local",
        "tiered",
        "objects",
        "offloaded messages",
        "not uploaded",
        "upload lag",
        "local time",
    ]);
    for topic in &status.topics {
        rows.push([
            topic.topic.clone(),
            HumanBytes(topic.local_bytes).to_string(),
            HumanBytes(topic.tiered_bytes).to_string(),
            topic.objects.to_string(),
            topic.offloaded_messages.to_string(),
            topic.pending_messages.to_string(),
            if topic.uploads {
                format!("{} s", topic.upload_lag_ms / 1000)
            } else {
                "no uploads".into()
            },
            match topic.local_time_ms {
                0 => "default".into(),
                u64::MAX => "forever".into(),
                ms => in_words(ms),
            },
        ]);
    }
    rows
}
