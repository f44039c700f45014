//! importMessages.

use std::{fs::File, path::PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use futures::{TryStreamExt as _, stream};
use proto::{
    Topic,
    admin::{ImportMessagesRequest, ImportMessagesResponse},
};
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::{
    input::{self, Batch, Format, Input},
    pace::{self, BatchSize},
};
use crate::{
    admin::{
        messages::fields::is_default,
        session::{Session, retry::with_retries},
        ui::{confirmation::Confirmation, progress},
    },
    failure::Failure,
    output::Report,
    terminal,
};

/// Batches that are checked at a time. They are stored one at a time, which keeps their order.
const CONCURRENT_CHECKS: usize = 4;
/// The conflicts whose lines are named. The others are counted.
const MAX_NAMED_CONFLICTS: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The topic, which must exist.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// A file from exportMessages, or one with a body on each line; - is standard input. All of it is
    /// validated before a message is stored.
    #[arg(short = 'f', long = "file")]
    file: PathBuf,
    /// What each line is [default: found from the first].
    #[arg(long)]
    format: Option<Format>,
    /// Leaves out the messages whose id the topic has. It continues an interrupted import.
    #[arg(long = "skipExisting")]
    skip_existing: bool,
    /// Uses all queues in turn, and keeps only the order within message groups [default: the messages
    /// of one queue go to one queue, and so do plain lines].
    #[arg(long)]
    spread: bool,
    /// Stores at most this many messages a second [default: what producers leave of the topic's
    /// quota, if it has one].
    #[arg(long, value_name = "MESSAGES", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Validates the file and counts the messages that the topic has, but stores none.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Output<'a> {
    topic: &'a str,
    dry_run: bool,
    messages: u64,
    existing: u64,
    empty_lines: u64,
    #[serde(flatten)]
    outcome: &'a Outcome,
}

struct Counts {
    messages: u64,
    /// Those whose id the topic has.
    known: u64,
    empty_lines: u64,
    has_offloaded: bool,
    /// The size of the first batch to store.
    batch_size: BatchSize,
}

#[derive(Default, Serialize)]
struct Outcome {
    stored: u64,
    #[serde(skip_serializing_if = "is_default")]
    conflicts: u64,
    #[serde(skip_serializing_if = "is_default")]
    conflict_lines: Vec<u64>,
}

impl Outcome {
    /// `lines` has the line of each message in the request.
    fn add(&mut self, response: &ImportMessagesResponse, lines: &[u64]) {
        self.stored += u64::from(response.stored);
        self.conflicts += response.conflicts.len() as u64;

        let named = response.conflicts.iter().filter_map(|position| lines.get(*position as usize));
        self.conflict_lines.extend(named);
        self.conflict_lines.truncate(MAX_NAMED_CONFLICTS);
    }

    fn report_conflicts(&self, report: Report) -> Report {
        if self.conflicts == 0 {
            return report;
        }

        let mut lines: Vec<_> = self.conflict_lines.iter().map(u64::to_string).collect();
        if self.conflicts > lines.len() as u64 {
            lines.push("...".to_owned());
        }
        report.failing(format!(
            "{} not stored, because the topic knows their keys with other content: line {}",
            self.conflicts,
            lines.join(", ")
        ))
    }
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let name = self.file.display();
        let file = input::open(&self.file).with_context(|| format!("read {name}"))?;
        let format = self.format.map_or_else(|| input::detect(&file), Ok);
        let format = format.with_context(|| format!("nothing was imported: {name}"))?;
        let counts = self.check(session, &file, format).await;
        let Counts { messages, known, empty_lines, has_offloaded, batch_size } =
            counts.with_context(|| format!("nothing was imported: {name}"))?;

        let topic = &self.topic;
        if has_offloaded {
            terminal::warn(&format!(
                "the messages of {topic} that are only in tiered storage were not compared with the file"
            ));
        }

        let what = if format == Format::Lines { "lines" } else { "messages" };
        let report = |outcome: &Outcome| {
            let topic = topic.as_str();
            let dry_run = self.dry_run;
            Report::new(Output { topic, dry_run, messages, existing: known, empty_lines, outcome })
        };
        if self.dry_run {
            let line = format!("dry run: {messages} {what}, of which {topic} has {known} already");
            return Ok(report(&Outcome::default()).line(line));
        }

        if known > 0 && !self.skip_existing {
            self.confirmation.get(&format!(
                "{topic} already has {known} of these {messages} {what}, which --skipExisting leaves \
                 out; store them a second time"
            ))?;
        }
        // Without known ids, a message that the file repeats is stored as often as it stands there.
        let skip_known = self.skip_existing && known > 0;
        let outcome = self.store(session, &file, format, skip_known, batch_size).await?;

        let stored = outcome.stored;
        let mut line = format!("{stored} {what} imported into {topic}");
        let skipped = if self.skip_existing { known } else { 0 };
        let repeats = messages.saturating_sub(skipped + stored + outcome.conflicts);
        if skipped > 0 {
            line += &format!("; {skipped} were there already");
        }
        if repeats > 0 {
            line += &format!("; {repeats} were left out, because the topic has their keys");
        } else if known > skipped {
            line += &format!("; {known} of them are duplicates");
        }
        if empty_lines > 0 && format == Format::Lines {
            line += &format!("; {empty_lines} empty lines skipped");
        }
        Ok(outcome.report_conflicts(report(&outcome).line(line)))
    }

    /// Validates every message, here and at its leader.
    async fn check(&self, session: &Session, file: &File, format: Format) -> Result<Counts> {
        let mut input = Input::new(file, &self.topic, format, self.spread)?;
        let bar = progress::file_bar("checking", file.metadata()?.len());
        let batches = std::iter::from_fn(|| {
            bar.set_position(input.bytes_read());
            input.next_batch(BatchSize::MAX).transpose()
        });
        let checks = stream::iter(batches).map_ok(|Batch { messages, place, .. }| async move {
            let count = messages.len() as u64;
            let mut request = self.request();
            request.messages = messages;
            request.dry_run = true;
            Ok((count, call(session, request).await.context(place)?))
        });
        let add = async |mut counts: Counts, (count, checked): (u64, ImportMessagesResponse)| {
            counts.messages += count;
            counts.known += checked.known.len() as u64;
            counts.has_offloaded |= checked.has_offloaded;
            counts.batch_size = counts.batch_size.within_quota(&checked);
            Ok(counts)
        };

        let batch_size = BatchSize::for_rate(self.rate);
        let none =
            Counts { messages: 0, known: 0, empty_lines: 0, has_offloaded: false, batch_size };
        let counts = checks.try_buffered(CONCURRENT_CHECKS).try_fold(none, add).await;
        bar.finish_and_clear();
        Ok(Counts { empty_lines: input.empty_lines(), ..counts? })
    }

    async fn store(
        &self,
        session: &Session,
        file: &File,
        format: Format,
        skip_known: bool,
        mut batch_size: BatchSize,
    ) -> Result<Outcome> {
        let mut input = Input::new(file, &self.topic, format, self.spread)?;
        let bar = progress::file_bar("importing", file.metadata()?.len());
        let mut outcome = Outcome::default();
        let stopped =
            |stored| format!("stopped after {stored} messages; continue with --skipExisting");
        let mut next_start = Instant::now();

        while let Some(Batch { messages, lines, place }) =
            input.next_batch(batch_size).with_context(|| stopped(outcome.stored))?
        {
            sleep_until(next_start).await;
            let start = Instant::now();

            let mut request = self.request();
            request.messages = messages;
            request.skip_known = skip_known;
            request.skip_conflicts = true;
            let response = call(session, request).await.context(place);
            let response = response.with_context(|| stopped(outcome.stored))?;

            outcome.add(&response, &lines);
            next_start = start + pace::interval(response.stored, self.rate);
            batch_size = BatchSize::for_rate(self.rate).within_quota(&response);
            bar.set_position(input.bytes_read());
        }
        bar.finish_and_clear();
        Ok(outcome)
    }

    fn request(&self) -> ImportMessagesRequest {
        ImportMessagesRequest {
            topic: self.topic.to_string(),
            nonce: rand::random::<[u8; 16]>().to_vec().into(),
            ..Default::default()
        }
    }
}

/// The nonce makes a repetition safe.
async fn call(
    session: &Session,
    request: ImportMessagesRequest,
) -> Result<ImportMessagesResponse, Failure> {
    with_retries(|| async {
        let mut response = session.partial(request.clone()).await?;
        Failure::of(response.error.take()).map(|()| response)
    })
    .await
}
