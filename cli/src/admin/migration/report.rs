//! The output of moveTopic.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use proto::{admin::topic_move::Stage, text::escaped};
use serde_json::json;

use super::check::Finding;
use crate::output::{Report, Rows};

/// Maximum lines of one progress update.
const PROGRESS_LINES: usize = 20;

#[derive(Default)]
pub(super) struct TopicStatus {
    pub(super) stage: Stage,
    pub(super) ordered: bool,
    /// What it waits for, or why it was refused.
    pub(super) waits: Vec<String>,
}

impl TopicStatus {
    fn stage_name(&self) -> String {
        self.stage.as_str_name().to_lowercase()
    }

    fn is_held(&self) -> bool {
        use Stage::{RolledBackHeld, RollingBack, SwitchedHeld, Switching};
        self.ordered
            && matches!(self.stage, Switching | SwitchedHeld | RollingBack | RolledBackHeld)
    }
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) topics: BTreeMap<String, TopicStatus>,
    pub(super) findings: BTreeSet<Finding>,
    /// Every topic of RocketMQ is finished.
    pub(super) is_complete: bool,
}

impl Status {
    pub(super) fn print_progress(&self) {
        let waiting = self.topics.iter().filter(|(_, topic)| !topic.waits.is_empty());
        let mut text =
            format!("waiting for {} of {} topics\n", waiting.clone().count(), self.topics.len());
        for (name, topic) in waiting.take(PROGRESS_LINES) {
            text +=
                &escaped(&format!("  {name} ({}): {}", topic.stage_name(), topic.waits.join("; ")));
            text.push('\n');
        }
        // A closed terminal must not leave reads held.
        let _ = io::stderr().write_all(text.as_bytes());
    }

    pub(super) fn report(&self) -> Report {
        let (mut rows, mut topics) =
            (Rows::new(["topic", "stage", "ordered", "waiting for"]), Vec::new());
        for (name, topic) in &self.topics {
            let (stage, TopicStatus { ordered, waits, .. }) = (topic.stage_name(), topic);
            topics.push(
                json!({ "topic": name, "stage": stage, "ordered": ordered, "waiting_for": waits }),
            );
            rows.push([
                name.clone(),
                stage,
                ordered.to_string(),
                waits.first().cloned().unwrap_or_default(),
            ]);
            for wait in waits.iter().skip(1) {
                rows.push([String::new(), String::new(), String::new(), wait.clone()]);
            }
        }
        let mut report = Report::new(
            json!({ "topics": topics, "findings": self.findings, "complete": self.is_complete }),
        );
        for Finding { blocks, kind, topic, text } in &self.findings {
            let topic = topic.as_ref().map(|topic| format!("{topic}: ")).unwrap_or_default();
            report = report.line(format!(
                "{} ({kind}): {topic}{text}",
                if *blocks { "blocker" } else { "note" }
            ));
        }
        report = if self.topics.is_empty() {
            report.line("no topic is being moved")
        } else {
            report.rows(rows)
        };
        for (name, _) in self.topics.iter().filter(|(_, topic)| topic.is_held()) {
            report = report.line(format!(
                "warning: new messages of {name} are held until moveTopic switch or rollback runs to its end"
            ));
        }
        match self.is_complete {
            true => report.line("all topics have moved: stop RocketMQ's brokers once moveTopic status --all waits for nothing"),
            false => report,
        }
    }
}
