//! The searches of classic tools: by key or by tag, a page at a time.

use std::{cmp::Reverse, time::Instant};

use bytes::Bytes;
use gateway_core::run_blocking;
use proto::classic::Search;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::{QueueId, Timestamp, Topic, tag_hash};

use super::QueryOps;
use super::query::{MAX_RESULTS, MessageQuery, Query, may_match, scan};
use crate::machine::QueueEntry;
use crate::operations::messages::Body;
use crate::replica::{Error, ResponseSize};

/// A page takes no further message once it has this many bytes, as a classic client gets them.
const PAGE_BYTES: u64 = 8 << 20;

/// A message that a classic query has found.
pub(super) struct Hit {
    pub(super) queue: QueueId,
    pub(super) entry: QueueEntry,
    /// Encoded, with its body as it was sent.
    pub(super) message: Bytes,
}

/// A page takes no further message once it has reached one of these.
#[derive(Clone, Copy)]
pub(super) struct PageLimits {
    pub(super) messages: usize,
    pub(super) bytes: u64,
}

impl QueryOps {
    /// A page of the matching messages, newest first. With `search.previous`, it is the page of
    /// older messages that follows the one which began with that message; a broker group that does
    /// not hold the message has none.
    pub(super) async fn search(
        &self,
        query: &Query,
        search: Search,
        deadline: Instant,
    ) -> Result<Vec<Hit>, Error> {
        let most = query.most.clamp(1, MAX_RESULTS);
        let mut query = Query { question: MessageQuery::Key(search.text.clone()), ..query.clone() };
        let mut start = None;
        if let Some(ticket) = search.previous {
            let Some(entry) =
                self.view.fetching(deadline, || self.entry_of(&query, ticket)).await?
            else {
                return Ok(Vec::new());
            };
            query.until = query.until.min(Timestamp(entry.visible.0 + 1));
            start = Some(entry);
        }
        let is_left = move |entry: &QueueEntry| start.is_none_or(|start| age(entry) >= age(&start));
        let hash = tag_hash(&search.text);
        let by_tag = search.by_tag;
        let mut candidates = if !by_tag && !query.topic.is_dead_letters() {
            // The previous page is read again.
            let enough = if start.is_some() { 2 * most } else { most };
            self.complete_candidates(&query, hash, enough, is_left, deadline).await?
        } else {
            let view = self.view.clone();
            let query = query.clone();
            let scan = move || {
                let matches = |entry: &QueueEntry| {
                    if by_tag { entry.tag_hash == hash } else { may_match(&view, &query, entry) }
                };
                // The previous page is among them.
                scan(&view, &query, 2 * most, |entry| is_left(entry) && matches(entry))
            };
            run_blocking(scan).await?.0
        };
        candidates.retain(|(_, entry)| is_left(entry));
        candidates.sort_by_key(|(_, entry)| age(entry));

        let mut candidates = candidates.into_iter();
        let limits = PageLimits { messages: most, bytes: PAGE_BYTES };
        let wants = |message: &BorrowedMessage<'_>| {
            if by_tag {
                message.tag() == Some(search.text.as_str())
            } else {
                query.question.wants(message)
            }
        };
        let page = self.page(&query.topic, &mut candidates, wants, limits, deadline).await?;
        match start {
            None => Ok(page),
            Some(start) if page.first().is_some_and(|first| first.entry == start) => {
                self.page(&query.topic, &mut candidates, wants, limits, deadline).await
            }
            Some(_) => Ok(Vec::new()),
        }
    }

    /// The entry of the query's topic that a ticket names.
    fn entry_of(&self, query: &Query, ticket: u64) -> Result<Option<QueueEntry>, Error> {
        let mut places = self.view.read(|state| state.entries_of(ticket)).into_iter();
        match places.find(|(queue, _)| queue.topic == query.topic) {
            Some((queue, offset)) => self.view.queue_entry(&queue.topic, queue.id, offset),
            None => Ok(None),
        }
    }

    /// Takes candidates until a page is full, comparing the texts and not only their hashes.
    pub(super) async fn page(
        &self,
        topic: &Topic,
        candidates: &mut impl Iterator<Item = (QueueId, QueueEntry)>,
        wants: impl Fn(&BorrowedMessage<'_>) -> bool,
        limits: PageLimits,
        deadline: Instant,
    ) -> Result<Vec<Hit>, Error> {
        let mut page = Vec::new();
        let mut size = ResponseSize::unlimited();
        while page.len() < limits.messages
            && size.bytes() < limits.bytes
            && let Some((queue, entry)) = candidates.next()
        {
            let read =
                || self.messages.stored(topic, queue, &entry, &wants, Body::AsSent, &mut size);
            let packed = self.view.fetching(deadline, read).await?;
            page.extend(packed.map(|packed| Hit { queue, entry, message: packed.bytes }));
        }
        Ok(page)
    }
}

/// Sorts the newest entry first.
fn age(entry: &QueueEntry) -> impl Ord + use<> {
    Reverse((entry.visible, entry.position, entry.offset))
}
