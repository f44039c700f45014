//! Reads a range of offsets from each of several queues, and merges the messages by store time.
//!
//! Offsets bound the ranges, and not times: messages share milliseconds, and broker groups have
//! their own clocks. So adjoining ranges miss no message and repeat none.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use futures::future::try_join_all;
use proto::admin::{MessageCursor, QueueInfo, ScanMessagesRequest, StoredMessage};

use super::scan;
use crate::{
    admin::session::{Session, retry::with_retries},
    failure::Failure,
};

/// Every queue has a page in memory, so pages start small. They double while the queue is read.
const FIRST_PAGE_MESSAGES: u32 = 16;
const MAX_PAGE_MESSAGES: u32 = 512;
const MAX_CONCURRENT_READS: usize = 16;

pub(super) struct QueueMerge<'a> {
    session: &'a Session,
    /// The topic, the filters and the direction.
    template: &'a ScanMessagesRequest,
    /// The unfinished readers, by their next time, broker group and queue.
    readers: BTreeMap<(u64, String, u32), Reader>,
}

impl<'a> QueueMerge<'a> {
    /// Reads each queue from its `min_offset` up to its `max_offset`.
    pub(super) async fn begin(
        session: &'a Session,
        template: &'a ScanMessagesRequest,
        ranges: &[QueueInfo],
    ) -> Result<Self, Failure> {
        let mut readers: Vec<Reader> = ranges.iter().map(Reader::new).collect();
        readers.retain(|reader| !reader.unread.is_empty());
        for chunk in readers.chunks_mut(MAX_CONCURRENT_READS) {
            try_join_all(chunk.iter_mut().map(|reader| reader.read_page(session, template)))
                .await?;
        }

        let mut merge = Self { session, template, readers: BTreeMap::new() };
        for reader in readers {
            merge.insert(reader);
        }
        Ok(merge)
    }

    /// `None` at the end of all ranges.
    pub(super) async fn next_message(&mut self) -> Result<Option<StoredMessage>, Failure> {
        loop {
            let next = if self.template.oldest_first {
                self.readers.pop_first()
            } else {
                self.readers.pop_last()
            };
            let Some((_, mut reader)) = next else { return Ok(None) };

            if let Some(message) = reader.page.pop_front() {
                self.insert(reader);
                return Ok(Some(message));
            }
            Box::pin(reader.read_page(self.session, self.template)).await?;
            self.insert(reader);
        }
    }

    fn insert(&mut self, reader: Reader) {
        if let Some(time) = reader.next_time() {
            self.readers.insert((time, reader.broker.clone(), reader.queue), reader);
        }
    }
}

struct Reader {
    broker: String,
    queue: u32,
    /// The offsets that the broker has not examined yet.
    unread: Range<u64>,
    /// The store time of the last message that it examined, whether or not that matched.
    examined_ms: u64,
    page: VecDeque<StoredMessage>,
    page_messages: u32,
}

impl Reader {
    fn new(range: &QueueInfo) -> Self {
        Self {
            broker: range.broker_name.clone(),
            queue: range.queue_id,
            unread: range.min_offset..range.max_offset,
            examined_ms: 0,
            page: VecDeque::new(),
            page_messages: FIRST_PAGE_MESSAGES,
        }
    }

    /// The store time of the next message, or a bound for it. `None` at the end.
    fn next_time(&self) -> Option<u64> {
        let bound = (!self.unread.is_empty()).then_some(self.examined_ms);
        self.page.front().map(|message| message.stored_ms).or(bound)
    }

    async fn read_page(
        &mut self,
        session: &Session,
        template: &ScanMessagesRequest,
    ) -> Result<(), Failure> {
        let request = self.request(template);
        let response = with_retries(|| scan::page(session, request.clone())).await?;
        self.page_messages = (self.page_messages * 2).min(MAX_PAGE_MESSAGES);

        // A request has no offset to stop at, so its response may go beyond the range.
        let unread = self.unread.clone();
        let messages = response.messages.into_iter().filter_map(|message| message.stored);
        self.page.extend(messages.filter(|message| unread.contains(&message.offset)));

        let Some(examined) = response.next else {
            self.unread.start = self.unread.end;
            return Ok(());
        };
        self.examined_ms = examined.stored_ms;
        if template.oldest_first {
            self.unread.start = examined.offset + 1;
        } else {
            self.unread.end = examined.offset;
        }
        Ok(())
    }

    fn request(&self, template: &ScanMessagesRequest) -> ScanMessagesRequest {
        // In its own queue, a cursor is an offset, which the page leaves out.
        let cursor_offset = if template.oldest_first {
            self.unread.start.checked_sub(1)
        } else {
            Some(self.unread.end)
        };
        let cursor = cursor_offset.map(|offset| MessageCursor {
            broker_name: self.broker.clone(),
            queue_id: self.queue,
            offset,
            ..Default::default()
        });

        let mut request = template.clone();
        let query = request.query.get_or_insert_default();
        query.broker_name.clone_from(&self.broker);
        query.queue_id = Some(self.queue);
        query.before = cursor;
        query.max = self.page_messages;
        request
    }
}
