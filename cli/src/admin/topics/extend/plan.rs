//! The topics of one `extendTopics`, sorted by what happens to them, and their report.

use serde_json::{Value, json};

use super::verdict::Reason;
use crate::{
    failure::Failure,
    output::{Report, Rows},
};

/// No broker learns how a classic producer chooses its queue.
const BLIND_SPOT: &str = "brokers cannot see a classic producer's queue selector, or an orderly or broadcasting consumer that has shut down. More queues reorder such messages, or make the broadcasting consumer skip some, so name their topics with --exclude";

#[derive(Default)]
pub(super) struct Plan {
    pub(super) broker: String,
    /// The topics that are still to be extended, with the number of their new queues.
    pub(super) pending: Vec<(String, u32)>,
    pub(super) extended: Vec<String>,
    pub(super) present: Vec<String>,
    pub(super) excluded: Vec<String>,
    pub(super) left_out: Vec<(String, Reason)>,
    pub(super) failed: Vec<(String, Failure)>,
}

impl Plan {
    /// The report before any change.
    pub(super) fn preview(&self) -> Report {
        let mut report = Report::new(self.json(true));
        if !self.pending.is_empty() {
            let mut rows = Rows::new(["topic to extend", "new queues"]);
            for (topic, queues) in &self.pending {
                rows.push([topic.clone(), queues.to_string()]);
            }
            report = report.rows(rows);
        }

        let count = self.pending.len();
        let summary = format!("{count} topics would be extended to {}", self.broker);
        self.with_others(report, &summary).note(self.blind_spot())
    }

    /// The report after the changes.
    pub(super) fn result(&self) -> Report {
        let count = self.extended.len();
        let summary = format!("{count} topics were extended to {}", self.broker);
        self.with_others(Report::new(self.json(false)), &summary).note(None)
    }

    /// A warning, if any topic is still to be extended.
    pub(super) fn blind_spot(&self) -> Option<String> {
        (!self.pending.is_empty()).then(|| BLIND_SPOT.to_owned())
    }

    /// Adds the topics that are not extended. A failed one fails the command.
    fn with_others(&self, mut report: Report, summary: &str) -> Report {
        if !self.left_out.is_empty() {
            let mut rows = Rows::new(["topic left out", "reason"]);
            for (topic, reason) in &self.left_out {
                rows.push([topic.clone(), reason.text.clone()]);
            }
            report = report.rows(rows);
        }
        if self.left_out.iter().any(|(_, reason)| reason.kind == "fifo") {
            report = report.line(
                "FIFO topics keep their order if only gRPC producers send to them; --includeFifo extends them",
            );
        }
        for (topic, failure) in &self.failed {
            report = report.line(format!("{topic} failed: {}", failure.reason()));
        }
        report = report.line(format!(
            "{summary}; {} were there already, {} are excluded, and {} are left out",
            self.present.len(),
            self.excluded.len(),
            self.left_out.len()
        ));

        let failed = self.failed.len();
        if self.is_interrupted() {
            let untried = self.pending.len();
            report.not_done(format!("{failed} topics failed, and {untried} were not tried"))
        } else if failed > 0 {
            report.failing(format!("{failed} topics were refused"))
        } else {
            report
        }
    }

    /// Whether a topic has failed for a reason that the others would meet too, such as an outage.
    pub(super) fn is_interrupted(&self) -> bool {
        self.failed.iter().any(|(_, failure)| !matches!(failure, Failure::Rejected(_)))
    }

    fn json(&self, dry_run: bool) -> Value {
        let pending = self.pending.iter().map(|(topic, _)| topic);
        let left_out = self.left_out.iter().map(
            |(topic, reason)| json!({ "topic": topic, "kind": reason.kind, "reason": reason.text }),
        );
        let failed = self
            .failed
            .iter()
            .map(|(topic, failure)| json!({ "topic": topic, "error": failure.reason() }));

        json!({
            "broker": self.broker,
            "dry_run": dry_run,
            "extended": self.extended,
            "pending": pending.collect::<Vec<_>>(),
            "present": self.present,
            "excluded": self.excluded,
            "left_out": left_out.collect::<Vec<_>>(),
            "failed": failed.collect::<Vec<_>>(),
        })
    }
}
