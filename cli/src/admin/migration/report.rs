//! The output of moveTopic.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use proto::{admin::TopicMove, text::escaped};
use serde::Serialize;

use super::check::Finding;
use crate::output::{Report, Rows};

/// Maximum lines of one progress update.
const PROGRESS_LINES: usize = 20;

/// Prints to standard error. A closed terminal does not end the command.
pub(super) fn print_line(text: &str) {
    let _ = writeln!(io::stderr(), "{}", escaped(text));
}

#[derive(Default)]
pub(super) struct TopicStatus {
    pub(super) record: TopicMove,
    /// What it waits for, or why it was refused.
    pub(super) waits: Vec<String>,
}

impl TopicStatus {
    fn stage_name(&self) -> String {
        self.record.stage().as_str_name().to_lowercase()
    }

    fn hold_warning(&self, name: &str) -> Option<String> {
        if self.record.hold_expired {
            return Some(format!(
                "the last hold of {name} ended by --holdTimeout; a consumer that lagged then may \
                 have got messages out of order"
            ));
        }
        let bound = match self.record.hold_timeout_seconds {
            0 => String::new(),
            seconds => {
                format!("; after {seconds} s without one, they are released even out of order")
            }
        };
        self.record.is_in_hold_stage().then(|| {
            format!("new messages of {name} are held until moveTopic switch or rollback runs to its end{bound}")
        })
    }
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) topics: BTreeMap<String, TopicStatus>,
    pub(super) findings: BTreeSet<Finding>,
    /// Every topic of RocketMQ is finished, and nothing else was found.
    pub(super) is_complete: bool,
}

#[derive(Serialize)]
struct Output<'a> {
    topics: Vec<ListedTopic<'a>>,
    findings: &'a BTreeSet<Finding>,
    complete: bool,
}

#[derive(Serialize)]
struct ListedTopic<'a> {
    topic: &'a str,
    stage: String,
    ordered: bool,
    waiting_for: &'a [String],
    hold_expired: bool,
}

impl Status {
    pub(super) fn print_progress(&self) {
        let waiting = self.topics.iter().filter(|(_, topic)| !topic.waits.is_empty());
        print_line(&format!(
            "waiting for {} of {} topics",
            waiting.clone().count(),
            self.topics.len()
        ));
        for (name, topic) in waiting.take(PROGRESS_LINES) {
            print_line(&format!("  {name} ({}): {}", topic.stage_name(), topic.waits.join("; ")));
        }
    }

    pub(super) fn has_blockers(&self) -> bool {
        self.findings.iter().any(|finding| finding.blocks)
            || self.topics.values().any(|topic| !topic.waits.is_empty())
    }

    pub(super) fn report(&self) -> Report {
        if !self.is_complete {
            return self.details();
        }
        self.details().line(
            "all topics have moved: stop RocketMQ's brokers once moveTopic verify --all succeeds",
        )
    }

    /// The report of `verify`.
    pub(super) fn verdict(&self) -> Report {
        if self.is_complete {
            self.details().line(
                "RocketMQ's brokers can be stopped; keep its NameServers while clients use them",
            )
        } else {
            self.details().failing("RocketMQ's brokers cannot be stopped yet")
        }
    }

    fn details(&self) -> Report {
        let mut rows = Rows::new(["topic", "stage", "ordered", "waiting for"]);
        let mut topics = Vec::new();
        for (name, topic) in &self.topics {
            let stage = topic.stage_name();
            let waiting_for = &topic.waits;
            let TopicMove { ordered, hold_expired, .. } = topic.record;

            let first_wait = waiting_for.first().cloned().unwrap_or_default();
            rows.push([name.clone(), stage.clone(), ordered.to_string(), first_wait]);
            for wait in waiting_for.iter().skip(1) {
                rows.push([String::new(), String::new(), String::new(), wait.clone()]);
            }
            topics.push(ListedTopic { topic: name, stage, ordered, waiting_for, hold_expired });
        }

        let output = Output { topics, findings: &self.findings, complete: self.is_complete };
        let mut report = Report::new(output);
        for Finding { blocks, kind, topic, text } in &self.findings {
            let topic = topic.as_ref().map(|topic| format!("{topic}: ")).unwrap_or_default();
            let severity = if *blocks { "blocker" } else { "note" };
            report = report.line(format!("{severity} ({kind}): {topic}{text}"));
        }
        report = if self.topics.is_empty() {
            report.line("no topic is being moved")
        } else {
            report.rows(rows)
        };
        let warnings = self.topics.iter().filter_map(|(name, topic)| topic.hold_warning(name));
        warnings.fold(report, |report, text| report.line(format!("warning: {text}")))
    }
}
