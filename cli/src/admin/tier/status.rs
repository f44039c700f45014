//! tierStatus.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use indicatif::HumanBytes;
use proto::admin::{TierStatusRequest, TierStatusResponse};
use serde_json::{Value, json};

use super::{
    damage,
    selection::{Errors, Selection},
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
                Ok(status) => all.push((broker, status)),
                Err(failure) => errors.push(broker, &failure),
            }
        }
        let json: Value = all.iter().map(|(broker, status)| to_json(broker, status)).collect();
        let mut report = Report::new(json!({ "brokers": json, "errors": errors.json() }));
        for (broker, status) in &all {
            report = describe(report, broker, status);
        }
        Ok(errors.add_to(report))
    }

    async fn read(&self, session: &Session, broker: &str) -> Result<TierStatusResponse, Failure> {
        let request =
            TierStatusRequest { broker_name: broker.to_owned(), topic: self.selection.topic() };
        let mut status = session.call(request).await?;
        status.topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        Ok(status)
    }
}

fn to_json(broker: &str, status: &TierStatusResponse) -> Value {
    let topics = status.topics.iter().map(|topic| {
        json!({
            "topic": topic.topic,
            "uploads": topic.uploads,
            "local_time_ms": topic.local_time_ms,
            "local_bytes": topic.local_bytes,
            "objects": topic.objects,
            "tiered_bytes": topic.tiered_bytes,
            "offloaded_messages": topic.offloaded_messages,
            "offloaded_bytes": topic.offloaded_bytes,
            "pending_messages": topic.pending_messages,
            "upload_lag_ms": topic.upload_lag_ms,
        })
    });
    json!({
        "broker": broker,
        "url": status.url,
        "local_time_ms": status.local_time_ms,
        "problem": status.problem,
        "topics": topics.collect::<Value>(),
        "dropped_objects": status.dropped_objects,
        "readers": status.readers,
        "has_inherited_objects": status.has_inherited_objects,
        "damaged": status.damaged.iter().map(damage::json).collect::<Value>(),
    })
}

fn describe(report: Report, broker: &str, status: &TierStatusResponse) -> Report {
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
