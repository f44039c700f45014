//! Finds offloaded messages by the hash of a key or id.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use futures::{StreamExt, TryStreamExt, stream};
use proto::{QueueId, Timestamp};

use super::format::ordinals;
use super::{Tier, TierError};
use crate::machine::QueueEntry;
use crate::machine::tier::{Object, ObjectId};
use crate::store::TopicId;

/// Maximum objects that one search examines, newest first.
const MAX_OBJECTS: u64 = 1024;
const CONCURRENT_OBJECTS: usize = 32;
const CONCURRENT_BLOCKS: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Matches {
    pub(crate) found: Vec<(QueueId, QueueEntry)>,
    /// A limit of time or objects ended the search.
    pub(crate) is_partial: bool,
    /// An object could not be examined.
    pub(crate) failure: Option<TierError>,
}

impl Tier {
    /// Stops after the object with which it has `enough` matches, or at `until`.
    pub(crate) async fn search(
        self: &Arc<Self>,
        (topic, hash): (TopicId, u64),
        times: Range<Timestamp>,
        enough: usize,
        until: Instant,
    ) -> Result<Matches, TierError> {
        let numbers = {
            let tier = &self.state.read().tier;
            let first =
                tier.partition_point(topic, tier.cold(topic), |it| it.last_time < times.start.0)?;
            first..tier.partition_point(topic, first..tier.cold(topic).end, |it| {
                it.first_time < times.end.0
            })?
        };
        let newest =
            (numbers.end.saturating_sub(MAX_OBJECTS).max(numbers.start)..numbers.end).rev();
        let lookups = newest
            .map(|number| self.run(Arc::clone(self).look_up(ObjectId { topic, number }, hash)));
        let mut lookups = stream::iter(lookups).buffered(CONCURRENT_OBJECTS);
        let (mut matches, mut examined) = (Matches::default(), 0);
        let search = async {
            while matches.found.len() < enough
                && let Some(lookup) = lookups.next().await
            {
                let found = match lookup {
                    Ok(Some((object, ordinals))) => self.entries_at(&object, &ordinals).await,
                    other => other.map(|_| Vec::new()),
                };
                match found {
                    Ok(found) => matches
                        .found
                        .extend(found.into_iter().filter(|it| times.contains(&it.1.visible))),
                    Err(error) => matches.failure = Some(error),
                }
                examined += 1;
            }
        };
        if tokio::time::timeout_at(until.into(), search).await.is_err() && examined == 0 {
            matches.failure = Some(TierError::timed_out());
        }
        matches.is_partial = matches.found.len() < enough && examined < numbers.end - numbers.start;
        Ok(matches)
    }

    /// The ascending ordinals of an object's messages with this hash, if it has any.
    async fn look_up(
        self: Arc<Self>,
        id: ObjectId,
        hash: u64,
    ) -> Result<Option<(Object, Vec<u32>)>, TierError> {
        let Some(object) = self.state.read().tier.live_object(id)? else { return Ok(None) };
        let (index, mut found) = (self.index(&object).wait().await?, Vec::new());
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
            (within, ordinals) =
                ordinals.split_at(ordinals.partition_point(|it| *it < info.ordinal + info.count));
            if !within.is_empty() {
                reads.push(async move {
                    let block = self.block(object, info, false).wait().await?;
                    let entries =
                        within.iter().map(|it| block.messages[(it - info.ordinal) as usize].0);
                    Ok(entries.map(|entry| (block.queue, entry)).collect::<Vec<_>>())
                });
            }
        }
        stream::iter(reads).buffered(CONCURRENT_BLOCKS).try_concat().await
    }
}
