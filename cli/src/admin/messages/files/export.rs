//! exportMessages.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::Args;
use proto::admin::{BrowsedMessage, Selection};
use proto::{BrokerName, ConsumerGroup, Topic, admin::BrowseMessagesRequest, message_file, queues};
use serde::Serialize;
use tokio::{sync::mpsc, task::spawn_blocking};

use super::omitted;
use crate::{
    admin::{
        messages::{
            body,
            query::TimeRange,
            scan::{Scan, dead_letter_topic},
            selection::Filters,
        },
        session::Session,
        ui::progress,
    },
    output::Report,
    terminal,
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    #[arg(short = 't', long = "topic", required_unless_present = "group")]
    topic: Option<Topic>,
    /// The dead letters of this consumer group, in place of a topic.
    #[arg(short = 'g', long = "groupName", conflicts_with = "topic")]
    group: Option<ConsumerGroup>,
    /// Writes to this file, which appears only once it is complete [default: standard output].
    #[arg(short = 'f', long = "file")]
    file: Option<PathBuf>,
    #[command(flatten)]
    times: TimeRange,
    /// Only this broker.
    #[arg(short = 'a', long = "brokerName")]
    broker: Option<BrokerName>,
    /// Only this queue.
    #[arg(short = 'i', long = "queueId", requires = "broker")]
    queue: Option<u32>,
    #[command(flatten)]
    filters: Filters,
    /// Also the copies that were resent or redriven to one consumer group. An import delivers them to
    /// all.
    #[arg(long = "includeResent")]
    include_resent: bool,
    /// Leaves out the delayed messages that are not due, and the half messages of open transactions.
    /// Without it, a topic that has any is refused.
    #[arg(long = "omitPending")]
    omit_pending: bool,
}

#[derive(Serialize)]
struct Output<'a> {
    topic: &'a str,
    file: &'a str,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Default, Serialize)]
struct Counts {
    #[serde(rename = "messages")]
    written: u64,
    /// The copies for one consumer group.
    left_out: u64,
}

impl Export {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topic = self.topic.clone().or(self.group.as_ref().map(dead_letter_topic));
        let topic = topic.context("give a topic or a consumer group")?;
        if !self.omit_pending && !topic.is_dead_letters() {
            omitted::check(session, &topic, self.broker.as_ref()).await?;
        }

        let Some(path) = self.file.as_deref().filter(|path| path.as_os_str() != "-") else {
            return match self.write(session, &topic, io::stdout()).await {
                // The reader closed the pipe, as in `exportMessages | head -1`.
                Err(error) if is_broken_pipe(&error) => Ok(Report::silent()),
                written => written.map(|_| Report::silent()),
            };
        };

        let counts = self.write_file(session, &topic, path).await;
        let file = &path.to_string_lossy();
        let counts = counts.with_context(|| format!("export to {file}"))?;

        let line = format!("{} messages of {topic} written to {file}", counts.written);
        Ok(Report::new(Output { topic: topic.as_str(), file, counts }).line(line))
    }

    async fn write_file(&self, session: &Session, topic: &Topic, path: &Path) -> Result<Counts> {
        // A device, a pipe or a link must not be replaced.
        if path.symlink_metadata().is_ok_and(|known| !known.is_file()) {
            let mut options = File::options();
            let file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
            return self.write(session, topic, file).await;
        }
        let directory =
            path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
        // Only its owner can read a temporary file.
        let partial = tempfile::Builder::new().prefix(".export-").tempfile_in(directory)?;
        let counts = self.write(session, topic, partial.as_file().try_clone()?).await?;
        partial.as_file().sync_all()?;
        partial.persist(path)?;
        Ok(counts)
    }

    /// Another thread writes each page while the next one is read.
    async fn write(
        &self,
        session: &Session,
        topic: &Topic,
        mut out: impl Write + Send + 'static,
    ) -> Result<Counts> {
        let (pages, mut unwritten) = mpsc::channel(1);
        let name = topic.clone();
        let writer = spawn_blocking(move || -> Result<()> {
            while let Some(page) = unwritten.blocking_recv() {
                out.write_all(&lines(&name, page)?)?;
            }
            Ok(out.flush()?)
        });

        let counts = self.read(session, topic, pages).await;
        writer.await??;
        let counts = counts?;

        if counts.left_out > 0 {
            terminal::warn(&format!(
                "{} copies that only one consumer group receives were left out; --includeResent exports them",
                counts.left_out
            ));
        }
        Ok(counts)
    }

    /// Ends early if nobody takes the pages.
    async fn read(
        &self,
        session: &Session,
        topic: &Topic,
        pages: mpsc::Sender<Vec<BrowsedMessage>>,
    ) -> Result<Counts> {
        let Selection { from_ms, until_ms, tags, key, sql } = self.times.selection(&self.filters);
        let query = BrowseMessagesRequest {
            topic: topic.to_string(),
            broker_name: self.broker.as_ref().map(BrokerName::to_string).unwrap_or_default(),
            queue_id: self.queue,
            from_ms,
            until_ms,
            tags,
            key,
            ..Default::default()
        };
        let mut scan = Scan::begin(session, query, Some(sql)).await?;
        scan.for_export();

        // A retry topic has only one reader, which receives its copies too.
        let leaves_out_copies = !self.include_resent && !queues::is_internal(topic);
        let counter = progress::counter("messages exported");
        let mut counts = Counts::default();
        let stopped = |count| format!("stopped after {count} messages");

        while let Some(mut page) =
            scan.next_page().await.with_context(|| stopped(counts.written))?
        {
            let found = page.len();
            page.retain(|message| !leaves_out_copies || message.only_for_group.is_empty());
            counts.left_out += (found - page.len()) as u64;
            counts.written += page.len() as u64;

            if pages.send(page).await.is_err() {
                break;
            }
            counter.set_position(counts.written);
        }
        counter.finish_and_clear();
        Ok(counts)
    }
}

/// The lines of an export for these messages of `topic`.
pub(crate) fn lines(topic: &Topic, messages: Vec<BrowsedMessage>) -> Result<Vec<u8>> {
    let mut lines = Vec::new();
    for mut browsed in messages {
        if let Some(message) = browsed.stored.as_mut().and_then(|stored| stored.message.as_mut()) {
            body::decompress(message);
        }
        message_file::write_line(topic, &browsed, &mut lines)?;
    }
    Ok(lines)
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}
