//! `printMsg --last` and `--follow`.
//!
//! One listing of the queues' offsets divides the two: the last messages lie below those offsets,
//! and following starts at them. It polls, and leaves no consumer group or offset behind.

use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use prost::Message as _;
use proto::{
    BrokerName, QueueId, Topic,
    admin::{QueryMessagesResponse, QueueInfo, ScanMessagesRequest, StoredMessage},
    lite::is_lite,
    text::escaped,
};
use tokio::signal::unix::{SignalKind, signal};

use super::{query, queue_merge::QueueMerge, waiting::Waiting};
use crate::{
    admin::{
        session::{Session, retry::with_retries},
        topics::queue_ranges,
    },
    failure::Failure,
    output::Report,
    terminal,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_LAST: i64 = 100_000;
/// The last messages are held in memory up to this size. Larger ones are read a second time.
const MAX_HELD_BYTES: usize = 32 << 20;
/// The value of a bare `-f`.
const FOLLOW: &str = "follow";

#[derive(Debug, Args)]
pub(super) struct TailFlags {
    /// Only the newest N messages, oldest first. Above 32 MiB in all, they are printed one per line.
    #[arg(long, alias = "tail", value_name = "N", conflicts_with_all = ["max", "applied"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=MAX_LAST))]
    last: Option<u32>,
    /// Prints new messages until Ctrl-C, one per line. With --last or -b, it starts with those.
    #[arg(long, conflicts_with_all = ["max", "applied", "end"])]
    follow: bool,
    /// The same as --follow. With a value, it is a flag of RocketMQ's printMsgByQueue, and is ignored.
    #[arg(short = 'f', value_name = "BOOL", num_args = 0..=1, default_missing_value = FOLLOW)]
    #[arg(conflicts_with = "follow")]
    short_follow: Option<String>,
}

impl TailFlags {
    pub(super) fn is_given(&self) -> bool {
        self.follows() || self.last.is_some()
    }

    pub(super) fn follows(&self) -> bool {
        self.follow || self.short_follow.as_deref() == Some(FOLLOW)
    }
}

pub(super) struct Tail<'a> {
    pub(super) session: &'a Session,
    pub(super) topic: &'a Topic,
    pub(super) broker: Option<&'a BrokerName>,
    pub(super) queue: Option<u32>,
    /// The topic, the time range and the filters.
    pub(super) filters: ScanMessagesRequest,
    /// Whether `-b` is given, even as 0.
    pub(super) has_begin: bool,
    pub(super) shows_bodies: bool,
    pub(super) as_json: bool,
}

/// The newest matches in some queues.
struct Last {
    /// Oldest first. `None` if they are too large to hold.
    held: Option<Vec<StoredMessage>>,
    /// The offsets that they span.
    ranges: Vec<QueueInfo>,
}

impl Tail<'_> {
    pub(super) async fn run(&self, flags: &TailFlags) -> Result<Report> {
        if let Some(count) = flags.last
            && !flags.follows()
        {
            return Box::pin(self.report_last(count)).await;
        }

        let mut interrupt = signal(SignalKind::interrupt())?;
        tokio::select! {
            _ = interrupt.recv() => {}
            () = terminal::output_closed() => {}
            ended = Box::pin(self.follow(flags.last)) => ended?,
        }
        Ok(Report::silent())
    }

    /// Messages that are too large for a table are printed one per line.
    async fn report_last(&self, count: u32) -> Result<Report> {
        let Last { held, ranges } = self.last(&self.queues().await?, count).await?;
        if let Some(messages) = held {
            let found = QueryMessagesResponse { messages, ..Default::default() };
            return Ok(query::list(&found, &Waiting::default(), self.shows_bodies, ""));
        }

        if !self.as_json {
            self.print_ranges(&ranges, "").await?;
        } else if write_line(r#"{"truncated":false,"messages":["#)?
            && self.print_ranges(&ranges, ",").await?
        {
            write_line("]}")?;
        }
        Ok(Report::silent())
    }

    /// Returns only after an error, or if standard output is closed.
    async fn follow(&self, last: Option<u32>) -> Result<()> {
        let mut queues = self.queues().await?;
        let mut positions = Positions::default();

        if last.is_some() || !self.has_begin {
            positions.advance(&queues)?;
        }
        if let Some(count) = last {
            let ranges = self.last(&queues, count).await?.ranges;
            if !self.print_ranges(&ranges, "").await? {
                return Ok(());
            }
        }

        loop {
            if !self.print_ranges(&positions.advance(&queues)?, "").await? {
                return Ok(());
            }

            tokio::time::sleep(POLL_INTERVAL).await;
            queues = self.queues().await?;
        }
    }

    /// The selected queues with their current offsets.
    async fn queues(&self) -> Result<Vec<QueueInfo>> {
        let topic = self.topic;
        let listed = with_retries(|| queue_ranges::list(self.session, topic, self.broker));
        let mut queues = Box::pin(listed).await?;

        queues.retain(|queue| self.queue.is_none_or(|id| queue.queue_id == id));
        if queues.is_empty() {
            bail!(Failure::Rejected(format!(
                "topic {topic} has no such queue; `mqadmin topicStatus -t {topic}` lists them"
            )));
        }
        Ok(queues)
    }

    async fn last(&self, queues: &[QueueInfo], count: u32) -> Result<Last> {
        let mut merge = QueueMerge::begin(self.session, &self.filters, queues).await?;
        let mut first_offsets = BTreeMap::new();
        let mut newest_first = Vec::new();
        let mut bytes = 0;

        for _ in 0..count {
            let Some(message) = merge.next_message().await? else { break };
            first_offsets.insert((message.broker_name.clone(), message.queue_id), message.offset);
            bytes += message.encoded_len();
            if bytes <= MAX_HELD_BYTES {
                newest_first.push(message);
            }
        }

        let range = |queue: &QueueInfo| {
            let first = first_offsets.get(&(queue.broker_name.clone(), queue.queue_id))?;
            Some(QueueInfo { min_offset: *first, ..queue.clone() })
        };
        let ranges = queues.iter().filter_map(range).collect();
        let held = (bytes <= MAX_HELD_BYTES).then(|| newest_first.into_iter().rev().collect());
        Ok(Last { held, ranges })
    }

    /// Prints a line for each match, oldest first. `separator` begins each line but the first.
    /// Returns false if the reader has closed the pipe.
    async fn print_ranges(&self, ranges: &[QueueInfo], separator: &str) -> Result<bool> {
        let mut template = self.filters.clone();
        template.oldest_first = true;
        let mut merge = QueueMerge::begin(self.session, &template, ranges).await?;

        let mut prefix = "";
        while let Some(stored) = merge.next_message().await? {
            let message = query::Message::of(&stored);
            let line = if self.as_json {
                // A `Value` sorts the keys, as in every report.
                serde_json::to_value(message)?.to_string()
            } else {
                message.row(self.shows_bodies).map(|cell| escaped(&cell)).join("\t")
            };
            if !write_line(&format!("{prefix}{line}"))? {
                return Ok(false);
            }
            prefix = separator;
        }
        Ok(true)
    }
}

/// Returns false if the reader has closed the pipe.
fn write_line(line: &str) -> Result<bool> {
    match io::stdout().write_all(format!("{line}\n").as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).context("write a message"),
    }
}

/// The next offset to read, by broker group and queue.
#[derive(Default)]
struct Positions(BTreeMap<(String, u32), u64>);

impl Positions {
    /// Moves to the ends of the queues, and returns the ranges in between. A queue that is new is
    /// read from its beginning.
    fn advance(&mut self, queues: &[QueueInfo]) -> Result<Vec<QueueInfo>> {
        let mut previous = std::mem::take(&mut self.0);
        let mut ranges = Vec::new();
        for queue in queues {
            let key = (queue.broker_name.clone(), queue.queue_id);
            let next = previous.remove(&key).unwrap_or(queue.min_offset);
            check_continuity(queue, next)?;

            let min_offset = next.max(queue.min_offset);
            if min_offset < queue.max_offset {
                ranges.push(QueueInfo { min_offset, ..queue.clone() });
            }
            self.0.insert(key, queue.max_offset);
        }

        // Lite topics come and go without end. Any other queue may be listed again.
        previous.retain(|(_, id), _| !is_lite(QueueId(*id)));
        self.0.extend(previous);
        Ok(ranges)
    }
}

/// Fails if the queue ends before the offset `next`, and warns if it begins after it.
fn check_continuity(queue: &QueueInfo, next: u64) -> Result<()> {
    let QueueInfo { broker_name, queue_id, min_offset, max_offset } = queue;
    ensure!(
        next <= *max_offset,
        "queue {queue_id} of {broker_name} went back from offset {next} to {max_offset}; \
         the topic was created again, or restored"
    );

    if next < *min_offset {
        terminal::warn(&format!(
            "{} messages in queue {queue_id} of {broker_name} were deleted before they could be read",
            min_offset - next
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(queue_id: u32, min_offset: u64, max_offset: u64) -> QueueInfo {
        QueueInfo { broker_name: "broker-a".into(), queue_id, min_offset, max_offset }
    }

    #[test]
    fn each_offset_is_in_one_range() {
        let mut positions = Positions::default();
        assert_eq!(positions.advance(&[queue(0, 2, 5)]).unwrap(), [queue(0, 2, 5)]);

        let with_new_queue = positions.advance(&[queue(0, 2, 7), queue(1, 0, 3)]).unwrap();
        assert_eq!(with_new_queue, [queue(0, 5, 7), queue(1, 0, 3)]);

        assert!(positions.advance(&[queue(1, 0, 3)]).unwrap().is_empty());
        let listed_again = positions.advance(&[queue(0, 2, 8), queue(1, 6, 9)]).unwrap();
        assert_eq!(listed_again, [queue(0, 7, 8), queue(1, 6, 9)]);
    }

    #[test]
    fn a_queue_that_goes_back_is_an_error() {
        let mut positions = Positions::default();
        positions.advance(&[queue(0, 0, 5)]).unwrap();

        let error = positions.advance(&[queue(0, 0, 1)]).unwrap_err().to_string();
        assert!(error.contains("from offset 5 to 1"), "{error}");
    }
}
