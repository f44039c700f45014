//! Pages through the messages of a topic by time, with filters that have no index.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::{remoting::gunzip, run_blocking};
use proto::admin::MessageCursor;
use proto::v2::{self, Encoding};
use proto::{Filter, QueueId, QueueOffset, TagFilter, Timestamp, Topic};
use tokio::{sync::Semaphore, time::timeout_at};

use super::QueryOps;
use super::query::{Found, MAX_RESULTS, MessageQuery, RESPONSE_BYTES};
use crate::machine::QueueEntry;
use crate::operations::messages::FileParts;
use crate::replica::{Error, ResponseSize, View};

/// A scan stops after this long, and returns where to continue.
const SCAN_TIME: Duration = Duration::from_secs(2);
/// Queues and lite topics that one scan merges.
const MAX_QUEUES: usize = 4096;
/// Entries that are read from a queue at a time.
const STEP: u64 = 64;

/// Scans with a filter compete with sends for disk and CPU, so they take turns.
static FILTERED_SCANS: Semaphore = Semaphore::const_new(1);

pub(crate) struct Browse {
    pub(crate) topic: Topic,
    pub(crate) queue: Option<QueueId>,
    pub(crate) stored: Range<Timestamp>,
    pub(crate) tags: TagFilter,
    pub(crate) sql: Option<Filter>,
    /// Text that the body contains.
    pub(crate) body: String,
    /// The id and the key that a message has.
    pub(crate) identifiers: Vec<MessageQuery>,
    pub(crate) oldest_first: bool,
    /// Where the previous page ended.
    pub(crate) cursor: Option<MessageCursor>,
    pub(crate) max: usize,
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) found: Vec<(Found, FileParts)>,
    pub(crate) next: Option<MessageCursor>,
}

impl Browse {
    fn is_filtered(&self) -> bool {
        !(self.tags.is_all() && self.body.is_empty() && self.identifiers.is_empty())
            || self.sql.is_some()
    }

    fn matches(&self, message: &v2::Message) -> bool {
        let system = message.system_properties.as_ref();
        let has_text = || {
            let is_gzip = system.is_some_and(|system| system.body_encoding() == Encoding::Gzip);
            let plain = is_gzip.then(|| gunzip(&message.body)).flatten();
            String::from_utf8_lossy(plain.as_deref().unwrap_or(&message.body)).contains(&self.body)
        };
        self.tags.matches(system.and_then(|system| system.tag.as_deref()))
            && self.identifiers.iter().all(|query| query.wants(message))
            && (self.body.is_empty() || has_text())
    }
}

/// Reads a range of a queue from one of its ends.
struct Reader {
    queue: QueueId,
    unread: Range<QueueOffset>,
    /// The next entry is the last.
    buffer: Vec<QueueEntry>,
}

impl Reader {
    fn next(&mut self, view: &View, request: &Browse) -> Result<Option<QueueEntry>, Error> {
        if self.buffer.is_empty() {
            if request.oldest_first {
                self.read_first(view, &request.topic)?;
            } else {
                self.read_last(view, &request.topic)?;
            }
        }
        Ok(self.buffer.pop())
    }

    fn read_last(&mut self, view: &View, topic: &Topic) -> Result<(), Error> {
        self.buffer =
            view.fetching_blocking(|| view.last_entries(topic, self.queue, &self.unread, STEP))?;
        self.unread.end = self.buffer.first().map_or(self.unread.start, |entry| entry.offset);
        Ok(())
    }

    fn read_first(&mut self, view: &View, topic: &Topic) -> Result<(), Error> {
        while self.buffer.is_empty() && !self.unread.is_empty() {
            let Range { start, end } = self.unread;
            let count = usize::try_from(STEP.min(end.0 - start.0)).expect("at most a step");
            view.read_ahead(topic, self.queue, start);
            let (held, entries) =
                view.fetching_blocking(|| view.queue_entries(topic, self.queue, start, count))?;
            self.unread.start = match entries.last() {
                Some(last) => last.offset.next(),
                // The first ones have expired meanwhile.
                None if start < held.start => held.start,
                None => end,
            };
            self.buffer.extend(entries.into_iter().rev());
        }
        Ok(())
    }
}

impl QueryOps {
    /// Linearizable. Empty if this broker group lacks the topic, as it does a dead-letter queue until
    /// its first dead letter.
    pub(crate) async fn browse(
        self: &Arc<Self>,
        request: Browse,
        deadline: Instant,
    ) -> Result<Page, Error> {
        self.replica.catch_up(deadline).await?;
        let mut turn = None;
        if request.is_filtered() {
            let until = Instant::now() + 2 * SCAN_TIME;
            turn = timeout_at(until.into(), FILTERED_SCANS.acquire()).await.ok();
        }
        // Without a turn it examines one message, so that the caller gets a cursor.
        let time = if request.is_filtered() && turn.is_none() { Duration::ZERO } else { SCAN_TIME };
        let ops = Arc::clone(self);
        run_blocking(move || {
            let _turn = turn;
            ops.scan_page(&request, time)
        })
        .await
    }

    fn scan_page(&self, request: &Browse, time: Duration) -> Result<Page, Error> {
        let view = &self.view;
        let hashes = request.tags.hashes();
        // The next unexamined entry of each queue.
        let mut heads = BTreeMap::new();
        let advance = |mut reader: Reader| {
            let entry = reader.next(view, request)?;
            Ok::<_, Error>(entry.map(|entry| ((entry.visible, reader.queue), (entry, reader))))
        };
        for queue in self.queues_to_browse(request)? {
            let unread = self.range_to_browse(request, queue)?;
            heads.extend(advance(Reader { queue, unread, buffer: Vec::new() })?);
        }
        let mut page = Page::default();
        let mut bytes = 0;
        let until = Instant::now() + time;
        while let Some(((_, queue), (entry, reader))) =
            if request.oldest_first { heads.pop_first() } else { heads.pop_last() }
        {
            heads.extend(advance(reader)?);
            let mut size = ResponseSize::unlimited();
            if hashes.as_ref().is_none_or(|hashes| hashes.contains(&entry.tag_hash))
                && let Some((message, parts)) =
                    view.fetching_blocking(|| self.read(request, queue, &entry, &mut size))?
                && request.matches(&message)
            {
                bytes += size.bytes();
                page.found.push((Found { queue, entry, message }, parts));
            }
            let is_full =
                page.found.len() >= request.max.min(MAX_RESULTS) || bytes >= RESPONSE_BYTES;
            if !heads.is_empty() && (is_full || Instant::now() >= until) {
                let next = page.next.insert(MessageCursor::default());
                next.stored_ms = entry.visible.0;
                next.broker_name = self.replica.name().to_string();
                next.queue_id = queue.0;
                next.offset = entry.offset.0;
                break;
            }
        }
        Ok(page)
    }

    /// `None` if the message is no longer retained, or fails the SQL filter.
    fn read(
        &self,
        request: &Browse,
        queue: QueueId,
        entry: &QueueEntry,
        size: &mut ResponseSize,
    ) -> Result<Option<(v2::Message, FileParts)>, Error> {
        let filter = request.sql.as_ref().unwrap_or(&Filter::Tags(TagFilter::ALL));
        self.messages.with_file_parts(&request.topic, queue, entry, filter, size)
    }

    fn queues_to_browse(&self, request: &Browse) -> Result<Vec<QueueId>, Error> {
        let queues: Vec<_> = self.view.read(|state| {
            let Some(topic) = state.topic(&request.topic) else { return Vec::new() };
            let exists = |queue: &QueueId| topic.offsets(*queue).is_some();
            match request.queue {
                Some(queue) => Vec::from_iter(Some(queue).filter(exists)),
                None => topic.queues_from(QueueId(0)).filter(exists).take(MAX_QUEUES + 1).collect(),
            }
        });
        (queues.len() <= MAX_QUEUES).then_some(queues).ok_or(Error::TooManyQueuesToScan)
    }

    fn range_to_browse(
        &self,
        request: &Browse,
        queue: QueueId,
    ) -> Result<Range<QueueOffset>, Error> {
        let at = |time| self.view.seek_blocking(&request.topic, queue, time);
        let Range { start, end } = at(request.stored.start)?..at(request.stored.end)?;
        let Some(cursor) = &request.cursor else { return Ok(start..end) };
        let order =
            (self.replica.name().as_str(), queue.0).cmp(&(&cursor.broker_name, cursor.queue_id));
        // The first offset after those that are on the older side of the cursor.
        let boundary = match order {
            Ordering::Less => at(Timestamp(cursor.stored_ms.saturating_add(1)))?,
            Ordering::Equal => {
                QueueOffset(cursor.offset.saturating_add(request.oldest_first.into()))
            }
            Ordering::Greater => at(Timestamp(cursor.stored_ms))?,
        };
        Ok(if request.oldest_first { start.max(boundary)..end } else { start..end.min(boundary) })
    }
}
