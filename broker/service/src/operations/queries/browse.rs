//! Pages through the messages of a topic by time, with filters that have no index.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gateway_core::{remoting::gunzip, run_blocking};
use proto::admin::MessageCursor;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::v2::{self, Encoding};
use proto::{Filter, QueueId, QueueOffset, TagFilter, Timestamp, Topic};
use tokio::{sync::Semaphore, time::timeout_at};

use super::QueryOps;
use super::query::{MAX_RESULTS, MessageQuery, RESPONSE_BYTES};
use crate::machine::{MessageRef, QueueEntry};
use crate::operations::messages::{FileParts, StoredMessage};
use crate::replica::{Error, MessageReader, ResponseSize, View};

/// A scan stops after this long, and returns where to continue.
const SCAN_TIME: Duration = Duration::from_secs(2);
/// Queues and lite topics that one scan merges.
const MAX_QUEUES: usize = 4096;
/// Entries that are read from a queue at a time.
const STEP: u64 = 64;
/// Entries that are examined at a time, so that neighbours in the log share a read.
const EXAMINED_TOGETHER: usize = 32;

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
    /// Messages are decoded only if they are compressed.
    pub(crate) as_stored: bool,
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) found: Vec<(QueueId, QueueEntry, Content)>,
    pub(crate) next: Option<MessageCursor>,
}

pub(crate) enum Content {
    Stored(Bytes),
    Decoded(Box<(v2::Message, FileParts)>),
}

impl Browse {
    fn is_filtered(&self) -> bool {
        !(self.tags.is_all() && self.body.is_empty() && self.identifiers.is_empty())
            || self.sql.is_some()
    }

    fn has_tag_and_identifiers(&self, message: &BorrowedMessage<'_>) -> bool {
        self.tags.matches(message.tag())
            && self.identifiers.iter().all(|query| query.wants(message))
    }

    fn has_text(&self, body: &[u8]) -> bool {
        self.body.is_empty() || String::from_utf8_lossy(body).contains(&self.body)
    }

    fn has_compressed_text(&self, message: &v2::Message) -> bool {
        let system = message.system_properties.as_ref();
        let is_gzip = system.is_some_and(|system| system.body_encoding() == Encoding::Gzip);
        let plain = (is_gzip && !self.body.is_empty()).then(|| gunzip(&message.body)).flatten();
        self.has_text(plain.as_deref().unwrap_or(&message.body))
    }
}

/// Merges the queues of a scan by time.
struct Merge<'a> {
    view: &'a View,
    request: &'a Browse,
    /// The next unexamined entry of each queue.
    heads: BTreeMap<(Timestamp, QueueId), (QueueEntry, Reader)>,
}

impl Merge<'_> {
    fn advance(&mut self, mut reader: Reader) -> Result<(), Error> {
        if let Some(entry) = reader.next(self.view, self.request)? {
            self.heads.insert((entry.visible, reader.queue), (entry, reader));
        }
        Ok(())
    }

    /// The next entries; none at the end.
    fn take(&mut self, count: usize) -> Result<Vec<(QueueId, QueueEntry)>, Error> {
        let mut entries = Vec::with_capacity(count);
        while entries.len() < count {
            let heads = &mut self.heads;
            let head = if self.request.oldest_first { heads.pop_first() } else { heads.pop_last() };
            let Some(((_, queue), (entry, reader))) = head else { break };

            entries.push((queue, entry));
            self.advance(reader)?;
        }
        Ok(entries)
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
        let mut merge = Merge { view: &self.view, request, heads: BTreeMap::new() };
        for queue in self.queues_to_browse(request)? {
            let unread = self.range_to_browse(request, queue)?;
            merge.advance(Reader { queue, unread, buffer: Vec::new() })?;
        }

        let hashes = request.tags.hashes();
        let has_tag = |entry: &QueueEntry| {
            hashes.as_ref().is_none_or(|hashes| hashes.contains(&entry.tag_hash))
        };
        let max = request.max.min(MAX_RESULTS);
        let until = Instant::now() + time;

        let mut page = Page::default();
        let mut bytes = 0;
        while !merge.heads.is_empty() {
            // No message behind the page's end is read, so none of those can fail it.
            let entries = merge.take((max - page.found.len()).clamp(1, EXAMINED_TOGETHER))?;
            let tagged = entries.iter().filter(|(_, entry)| has_tag(entry));
            let wanted = tagged.map(|(queue, entry)| MessageRef::new(*queue, entry));
            let mut reader = MessageReader::new(&self.view, &request.topic, wanted)?;

            for (examined, &(queue, entry)) in (1..).zip(&entries) {
                let mut size = ResponseSize::unlimited();
                if has_tag(&entry)
                    && let Some(content) =
                        self.read(request, &mut reader, queue, &entry, &mut size)?
                {
                    bytes += size.bytes();
                    page.found.push((queue, entry, content));
                }

                let is_full = page.found.len() >= max || bytes >= RESPONSE_BYTES;
                if is_full || Instant::now() >= until {
                    let has_more = examined < entries.len() || !merge.heads.is_empty();
                    page.next = has_more.then(|| self.cursor_at(queue, &entry));
                    return Ok(page);
                }
            }
        }
        Ok(page)
    }

    fn cursor_at(&self, queue: QueueId, entry: &QueueEntry) -> MessageCursor {
        MessageCursor {
            stored_ms: entry.visible.0,
            broker_name: self.replica.name().to_string(),
            queue_id: queue.0,
            offset: entry.offset.0,
        }
    }

    /// Reads the next message of `reader`, which is that of `entry`. `None` if it is no longer
    /// retained, or fails a filter.
    fn read(
        &self,
        request: &Browse,
        reader: &mut MessageReader<'_>,
        queue: QueueId,
        entry: &QueueEntry,
        size: &mut ResponseSize,
    ) -> Result<Option<Content>, Error> {
        let topic = &request.topic;
        let at = MessageRef::new(queue, entry);
        let bytes = match reader.read_next(size) {
            Err(Error::NotCached(_)) => {
                self.view.fetching_blocking(|| self.view.read_message(topic, at))?
            }
            read => read?,
        };
        let Some(bytes) = bytes else { return Ok(None) };

        let stored = StoredMessage { topic, at, bytes: &bytes };
        let message = stored.borrow()?;
        let is_plain = !message.is_compressed();
        if !request.has_tag_and_identifiers(&message)
            || is_plain && !request.has_text(message.body())
        {
            return Ok(None);
        }
        if let Some(sql) = &request.sql
            && !self.messages.matches(sql, stored)?
        {
            return Ok(None);
        }

        // A copy, so that a page does not hold the buffers of the messages that it has rejected.
        let bytes = Bytes::copy_from_slice(&bytes);
        if is_plain && request.as_stored {
            size.add_message(entry.len);
            return Ok(Some(Content::Stored(bytes)));
        }

        let stored = StoredMessage { bytes: &bytes, ..stored };
        let decoded = self.messages.with_file_parts(stored, entry.visible, size)?;
        let wanted =
            decoded.filter(|(message, _)| is_plain || request.has_compressed_text(message));
        Ok(wanted.map(|decoded| Content::Decoded(Box::new(decoded))))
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
