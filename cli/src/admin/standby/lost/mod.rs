//! exportLostMessages.
//!
//! The superseded replicas form one or more `histories`. A `scan` reads the longest log of each,
//! and asks the others for its `gaps`. Once the `files` are durable, the replicas record the
//! export, and `discard` judges a rejoin by those records.

pub(super) mod discard;
mod files;
mod gaps;
mod histories;
mod scan;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;
use serde::Serialize;

use self::files::Files;
use self::histories::History;
use self::scan::Scan;
use super::groups::{Group, Selection};
use crate::admin::session::Session;
use crate::failure::Failure;
use crate::output::{Report, Rows};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// A new directory, or that of an incomplete export. It gets one file for each topic.
    #[arg(long = "dir")]
    dir: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Serialize)]
struct Exported<'a> {
    messages: usize,
    topics: Vec<TopicFile<'a>>,
    unresolved_transactions: &'a [&'a String],
    missing: &'a [String],
}

#[derive(Serialize)]
struct TopicFile<'a> {
    topic: &'a str,
    messages: usize,
    file: String,
}

impl Export {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut files = Files::new(&self.dir)?;
        let groups = self.selection.groups(session).await?;
        let histories = History::all(&groups);

        let mut missing = histories::unheard(&groups, &histories);
        if histories.is_empty() {
            bail!(no_source(&missing));
        }
        if self.selection.brokers.is_empty() {
            missing.extend(histories::absent_groups(session, &groups, &histories).await);
        }
        warn_of_left_out(&groups);

        let mut scans = Vec::new();
        for history in &histories {
            scans.push(Scan::of(session, history, |page| files.write(page)).await?);
        }

        missing.extend(scans.iter().flat_map(Scan::unreadable));
        let may_find_more = !missing.is_empty();
        missing.extend(scans.iter().flat_map(Scan::deleted));
        let counts = files.finish(&missing)?;

        for (history, scan) in histories.iter().zip(&scans) {
            history.record_export(session, scan.unreadable().is_empty()).await;
        }

        let report = self.report(&scans, &counts, &missing);
        let incomplete = format!("the export in {} is incomplete", self.dir.display());
        Ok(if missing.is_empty() {
            report
        } else if may_find_more {
            report.not_done(format!("{incomplete}. Start those replicas, or mend their storage"))
        } else {
            report.failing(incomplete)
        })
    }

    fn report(
        &self,
        scans: &[Scan],
        counts: &BTreeMap<String, usize>,
        missing: &[String],
    ) -> Report {
        let mut rows = Rows::new(["topic", "messages", "file"]);
        let mut topics = Vec::new();
        for (name, count) in counts {
            let topic = files::topic_of(name);
            let file = self.dir.join(name).display().to_string();
            topics.push(TopicFile { topic, messages: *count, file: file.clone() });
            rows.push([topic.to_owned(), count.to_string(), file]);
        }

        let messages = counts.values().sum();
        let unresolved: Vec<&String> = scans.iter().flat_map(|scan| &scan.unresolved).collect();
        let sources: Vec<String> = scans.iter().flat_map(|scan| scan.sources.clone()).collect();
        let output = Exported { messages, topics, unresolved_transactions: &unresolved, missing };

        let summary = format!("{messages} messages, from {}", sources.join(", "));
        let mut report = Report::new(output).rows(rows).line(summary);
        if !unresolved.is_empty() {
            report = report.line(format!(
                "{} are half messages without an outcome, in the *.unresolved.jsonl files. \
                 Import only those whose transactions their producers have committed",
                unresolved.len()
            ));
        }
        missing.iter().map(|line| format!("missing: {line}")).fold(report, Report::line)
    }
}

fn no_source(unheard: &[String]) -> Failure {
    if !unheard.is_empty() {
        return Failure::NotDone(unheard.join(". "));
    }

    Failure::Rejected(
        "no replica here is superseded. Give -n a NameServer of the region that was lost, once \
         its brokers run and reach the promoted ones"
            .to_owned(),
    )
}

fn warn_of_left_out(groups: &[Group]) {
    for group in groups.iter().filter(|group| group.superseded().next().is_none()) {
        let name = &group.name;
        crate::terminal::warn(&format!("{name} has no superseded replica here, and is left out"));
    }
}
