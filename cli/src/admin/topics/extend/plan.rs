//! The topics of one `extendTopics`, sorted by what happens to them, and their report.

use serde::Serialize;

use super::verdict::Reason;
use crate::{
    failure::Failure,
    output::{Report, Rows},
};

/// No broker learns how a classic producer chooses its queue.
const BLIND_SPOT: &str = "brokers cannot see a classic producer's queue selector, or an orderly or broadcasting consumer that has shut down. More queues reorder such messages, or make the broadcasting consumer skip some, so name their topics with --exclude";

#[derive(Default, Serialize)]
pub(super) struct Plan {
    pub(super) broker: String,
    pub(super) dry_run: bool,
    pub(super) pending: Vec<Pending>,
    pub(super) extended: Vec<String>,
    pub(super) present: Vec<String>,
    pub(super) excluded: Vec<String>,
    pub(super) left_out: Vec<LeftOut>,
    pub(super) failed: Vec<Failed>,
}

/// A topic that is still to be extended, with the number of its new queues.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct Pending {
    pub(super) topic: String,
    #[serde(skip)]
    pub(super) queues: u32,
}

#[derive(Serialize)]
pub(super) struct LeftOut {
    pub(super) topic: String,
    #[serde(flatten)]
    pub(super) reason: Reason,
}

#[derive(Serialize)]
pub(super) struct Failed {
    topic: String,
    error: String,
    #[serde(skip)]
    is_refused: bool,
}

impl Plan {
    pub(super) fn fail(&mut self, topic: String, failure: &Failure) {
        let is_refused = matches!(failure, Failure::Rejected(_));
        self.failed.push(Failed { topic, error: failure.reason().to_owned(), is_refused });
    }

    /// The report before any change.
    pub(super) fn preview(&self) -> Report {
        let mut report = Report::new(self);
        if !self.pending.is_empty() {
            let mut rows = Rows::new(["topic to extend", "new queues"]);
            for Pending { topic, queues } in &self.pending {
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
        self.with_others(Report::new(self), &summary).note(None)
    }

    /// A warning, if any topic is still to be extended.
    pub(super) fn blind_spot(&self) -> Option<String> {
        (!self.pending.is_empty()).then(|| BLIND_SPOT.to_owned())
    }

    /// Adds the topics that are not extended. A failed one fails the command.
    fn with_others(&self, mut report: Report, summary: &str) -> Report {
        if !self.left_out.is_empty() {
            let mut rows = Rows::new(["topic left out", "reason"]);
            for LeftOut { topic, reason } in &self.left_out {
                rows.push([topic.clone(), reason.text.clone()]);
            }
            report = report.rows(rows);
        }
        if self.left_out.iter().any(|topic| topic.reason.kind == "fifo") {
            report = report.line(
                "FIFO topics keep their order if only gRPC producers send to them; --includeFifo extends them",
            );
        }
        for Failed { topic, error, .. } in &self.failed {
            report = report.line(format!("{topic} failed: {error}"));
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
        self.failed.iter().any(|failed| !failed.is_refused)
    }
}
