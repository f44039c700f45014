//! Finds offloaded messages by the hash of a key or id.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use proto::{QueueId, Timestamp};

use super::format::ordinals;
use super::{Tier, TierError};
use crate::machine::QueueEntry;
use crate::machine::tier::{Object, ObjectId};
use crate::store::TopicId;

/// Maximum objects that one search examines, newest first.
const MAX_OBJECTS: u64 = 1024;
/// Objects that it examines before those, from a likely time on.
const LIKELY_OBJECTS: u64 = 32;
const CONCURRENT_OBJECTS: usize = 32;
const CONCURRENT_BLOCKS: usize = 8;

#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) topic: TopicId,
    pub(crate) hash: u64,
    pub(crate) times: Range<Timestamp>,
    /// Only objects with a lower number are examined.
    pub(crate) below: u64,
    /// The message is likely to have entered its queue soon after this time.
    pub(crate) likely: Option<Timestamp>,
    /// It stops after the object with which it has this many matches.
    pub(crate) enough: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Matches {
    pub(crate) found: Vec<(QueueId, QueueEntry)>,
    /// The objects that were read.
    pub(crate) examined: u64,
    /// The `below` that continues the search; `None` after the oldest object.
    pub(crate) next: Option<u64>,
    /// An object could not be examined.
    pub(crate) failure: Option<TierError>,
}

impl Tier {
    /// Stops at `until`, or after [`MAX_OBJECTS`].
    pub(crate) async fn search(
        self: &Arc<Self>,
        search: &Search,
        until: Instant,
    ) -> Result<Matches, TierError> {
        let Search { topic, hash, .. } = *search;
        let (numbers, likely) = self.numbers_to_search(search)?;
        let newest = numbers.end.saturating_sub(MAX_OBJECTS).max(numbers.start)..numbers.end;
        let order =
            likely.map(|number| (number, false)).chain(newest.rev().map(|number| (number, true)));
        let lookups = order.map(|(number, is_in_order)| {
            let lookup = self.run(Arc::clone(self).look_up(ObjectId { topic, number }, hash));
            lookup.map(move |result| (result, is_in_order.then_some(number)))
        });
        let mut lookups = stream::iter(lookups).buffered(CONCURRENT_OBJECTS);
        let mut matches = Matches::default();
        let mut below = numbers.end;
        let examine = async {
            while matches.found.len() < search.enough
                && let Some((lookup, reached)) = lookups.next().await
            {
                let found = match lookup {
                    Ok(Some((object, ordinals))) => self.entries_at(&object, &ordinals).await,
                    other => other.map(|_| Vec::new()),
                };
                match found {
                    Ok(mut found) => {
                        found.retain(|(_, entry)| search.times.contains(&entry.visible));
                        matches.found.append(&mut found);
                        matches.examined += 1;
                    }
                    Err(error) => matches.failure = Some(error),
                }
                below = reached.unwrap_or(below);
            }
        };
        if tokio::time::timeout_at(until.into(), examine).await.is_err() && below == numbers.end {
            matches.failure.get_or_insert_with(|| self.read_timed_out());
        }
        matches.next = (numbers.start < below).then_some(below);
        Ok(matches)
    }

    /// The objects of the time range, and those of them that are examined first.
    fn numbers_to_search(&self, search: &Search) -> Result<(Range<u64>, Range<u64>), TierError> {
        let Search { topic, times, .. } = search;
        let tier = &self.state.read().tier;
        let cold = tier.cold(*topic);
        let start =
            tier.partition_point(*topic, cold.clone(), |record| record.last_time < times.start.0)?;
        let end = tier
            .partition_point(*topic, start..cold.end, |record| record.first_time < times.end.0)?;
        let end = end.min(search.below).max(start);
        // The newest objects are examined at once anyway.
        let older = start..end.saturating_sub(CONCURRENT_OBJECTS as u64).max(start);
        let likely = match search.likely {
            Some(time) => {
                tier.partition_point(*topic, older.clone(), |record| record.last_time < time.0)?
            }
            None => older.end,
        };
        Ok((start..end, likely..older.end.min(likely + LIKELY_OBJECTS)))
    }

    /// The ascending ordinals of an object's messages with this hash, if it has any.
    async fn look_up(
        self: Arc<Self>,
        id: ObjectId,
        hash: u64,
    ) -> Result<Option<(Object, Vec<u32>)>, TierError> {
        let Some(object) = self.state.read().tier.live_object(id)? else { return Ok(None) };
        let index = self.index(&object).wait().await?;
        let mut found = Vec::new();
        for page in &index.pages {
            if (page.first_hash..=page.last_hash).contains(&hash) {
                let page = self.read_part(&object, page.part, &[]).await?.unwrap_or_default();
                found.extend(ordinals(&page, hash));
            }
        }
        Ok((!found.is_empty()).then_some((object, found)))
    }

    async fn entries_at(
        self: &Arc<Self>,
        object: &Object,
        mut ordinals: &[u32],
    ) -> Result<Vec<(QueueId, QueueEntry)>, TierError> {
        let mut reads = Vec::new();
        for &info in &self.index(object).wait().await?.blocks {
            let within;
            (within, ordinals) = ordinals
                .split_at(ordinals.partition_point(|ordinal| *ordinal < info.ordinal + info.count));
            if !within.is_empty() {
                reads.push(async move {
                    let block = self.block(object, info, false).wait().await?;
                    let entries = within
                        .iter()
                        .map(|ordinal| block.messages[(ordinal - info.ordinal) as usize].0);
                    Ok(entries.map(|entry| (block.queue, entry)).collect::<Vec<_>>())
                });
            }
        }
        stream::iter(reads).buffered(CONCURRENT_BLOCKS).try_concat().await
    }
}
