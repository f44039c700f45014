//! Finds the messages that may have a key or id, in the key index and in tiered storage.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::FutureExt;
use gateway::run_blocking;
use proto::QueueId;

use super::QueryOps;
use super::query::{MAX_RESULTS, MessageQuery, Partial, Query, SEARCH_TIMEOUT, may_match};
use crate::machine::QueueEntry;
use crate::operations::messages::MORE_KEYS;
use crate::replica::{Error, View};
use crate::tier::TierError;

/// Maximum messages of the key index examined for one hash, newest first.
const MAX_CANDIDATES: usize = 10_000;
/// Time limit of the search in objects.
const TIER_TIMEOUT: Duration = Duration::from_secs(3);

impl QueryOps {
    /// Messages in the query's time range that have a key with this hash, newest first. Also returns
    /// whether there may be more.
    pub(super) async fn candidates(
        &self,
        query: &Query,
        hash: u64,
        partial: Partial,
        deadline: Instant,
    ) -> Result<(Vec<(QueueId, QueueEntry)>, bool), Error> {
        let mut found = self.view.entries_by_key(&query.topic, hash, MAX_CANDIDATES)?;
        let mut more = found.len() == MAX_CANDIDATES;
        let by_key = matches!(query.question, MessageQuery::Key(_));
        if by_key {
            let unindexed = self.view.entries_by_key(&query.topic, MORE_KEYS, MAX_CANDIDATES)?;
            if !unindexed.is_empty() {
                let (view, query) = (self.view.clone(), query.clone());
                let (matches, is_partial) =
                    run_blocking(move || matching(&view, &query, unindexed)).await;
                found.extend(matches);
                more |= is_partial;
            }
        }
        found.retain(|(_, entry)| (query.from..query.until).contains(&entry.visible));

        // A classic search reads the previous page again.
        let enough = if by_key { 2 * query.most.clamp(1, MAX_RESULTS) } else { 1 };
        let tiered = self.view.read(|it| {
            it.catalog.topics.id(&query.topic).filter(|id| !it.tier.cold(*id).is_empty())
        });
        if let Some(topic) = tiered.filter(|_| found.len() < enough) {
            let now = Instant::now();
            let until = now + TIER_TIMEOUT.min(deadline.saturating_duration_since(now) / 2);
            let (tier, times) = (self.view.require_tier()?, query.from..query.until);
            let cold =
                tier.search((topic, hash), times, enough - found.len(), until).boxed().await?;
            found.extend(cold.found);
            more |= cold.is_partial || cold.failure.is_some();

            if let Some(error) = cold.failure.filter(|_| found.is_empty()) {
                return Err(error.into());
            }
            if cold.is_partial && partial == Partial::Refused && found.is_empty() {
                let why = "no match in the newest objects of the time range; search an earlier or shorter one";
                return Err(TierError(why.into()).into());
            }
        }
        // A message is found twice if it repeats a key, or was offloaded meanwhile.
        let mut seen = HashSet::new();
        found.retain(|(queue, entry)| seen.insert((*queue, entry.offset)));
        found.sort_by_key(|(_, entry)| Reverse((entry.visible, entry.position)));
        Ok((found, more))
    }
}

/// Reads the candidates in the query's time range. Also returns whether a limit left some out.
fn matching(
    view: &View,
    query: &Query,
    mut candidates: Vec<(QueueId, QueueEntry)>,
) -> (Vec<(QueueId, QueueEntry)>, bool) {
    let (is_full, until) =
        (candidates.len() == MAX_CANDIDATES, Instant::now() + SEARCH_TIMEOUT / 2);
    candidates.retain(|(_, entry)| {
        (query.from..query.until).contains(&entry.visible)
            && Instant::now() < until
            && may_match(view, query, entry)
    });
    (candidates, is_full || Instant::now() >= until)
}
