//! Finds the messages that may have a key or id, in the key index and in tiered storage.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::FutureExt;
use gateway_core::run_blocking;
use proto::{ErrorChain, QueueId, Timestamp, filter::tag_hash};
use tracing::warn;

use super::QueryOps;
use super::query::{
    MAX_RESULTS, MessageQuery, Partial, Query, QueryResult, SEARCH_TIMEOUT, may_match,
};
use crate::machine::QueueEntry;
use crate::operations::messages::{MORE_KEYS, id_hash};
use crate::replica::{Error, View};
use crate::tier::TierError;
use crate::tier::search::{Matches, Search};

/// Maximum messages of the key index examined for one hash, newest first.
const MAX_CANDIDATES: usize = 10_000;
/// Time limit of the search in objects.
const TIER_TIMEOUT: Duration = Duration::from_secs(3);
/// A complete search leaves one part in this many of its time for reading the matches.
const READ_SHARE: u32 = 5;
/// The time in a message id of the gRPC clients counts seconds from 2021 on.
const ID_EPOCH_MS: u64 = 1_609_459_200_000;
/// How far the clock of such a client may be ahead.
const ID_CLOCK_SKEW: Duration = Duration::from_secs(10);

/// One step of a search through the tiered objects.
#[derive(Debug)]
pub(crate) struct TierPage {
    pub(crate) result: QueryResult,
    pub(crate) objects: u64,
    pub(crate) failure: Option<TierError>,
    /// The `below` of the next step.
    pub(crate) next: Option<u64>,
}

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
        let (mut found, mut more) = self.local_candidates(query, hash).await?;

        // A message that repeats its key is found twice.
        let by_key = matches!(query.question, MessageQuery::Key(_));
        let enough = if by_key { 2 * query.most.clamp(1, MAX_RESULTS) } else { 1 };
        if found.len() < enough {
            let missing = enough - found.len();
            let until = step_deadline(deadline);
            let cold = self.search_objects(query, hash, u64::MAX, missing, until).boxed().await?;
            let is_partial = cold.found.len() < missing && cold.next.is_some();
            found.extend(cold.found);
            more |= is_partial || cold.failure.is_some();

            if let Some(error) = cold.failure.filter(|_| found.is_empty()) {
                return Err(error.into());
            }
            if is_partial && partial == Partial::Refused && found.is_empty() {
                let why = "no match in the newest objects of the time range; search an earlier or \
                           shorter one, or use RaftMQ's mqadmin, which searches all";
                return Err(TierError(why.into()).into());
            }
        }
        sort_newest_first(&mut found);
        Ok((found, more))
    }

    /// The newest `enough` candidates that are `wanted`, or all if there are fewer. An object
    /// that was not examined is an error only if nothing was found, since Apache's client turns any
    /// error into "no message".
    pub(super) async fn complete_candidates(
        &self,
        query: &Query,
        hash: u64,
        enough: usize,
        wanted: impl Fn(&QueueEntry) -> bool,
        deadline: Instant,
    ) -> Result<Vec<(QueueId, QueueEntry)>, Error> {
        let now = Instant::now();
        let remaining = deadline.saturating_duration_since(now);
        let until = now + remaining.saturating_sub(remaining / READ_SHARE);

        let (mut found, _) = self.local_candidates(query, hash).await?;
        let mut next = Some(u64::MAX);
        let mut failure = None;
        loop {
            found.retain(|(_, entry)| wanted(entry));
            sort_newest_first(&mut found);
            if found.len() >= enough {
                return Ok(found);
            }
            if let Some(error) = failure {
                return partial_result(query, found, error);
            }
            let Some(below) = next else { return Ok(found) };

            if Instant::now() >= until {
                let why = "the objects of the time range were not searched in time; search a \
                           shorter one, or use RaftMQ's mqadmin, which searches all";
                return partial_result(query, found, TierError(why.into()).into());
            }
            let missing = enough - found.len();
            match self.search_objects(query, hash, below, missing, until).boxed().await {
                Ok(cold) => {
                    found.extend(cold.found);
                    next = cold.next;
                    failure = cold.failure.map(Error::from);
                }
                Err(error) => failure = Some(error),
            }
        }
    }

    /// The candidates that are not offloaded. Also returns whether there may be more of them.
    async fn local_candidates(
        &self,
        query: &Query,
        hash: u64,
    ) -> Result<(Vec<(QueueId, QueueEntry)>, bool), Error> {
        let mut found = self.view.entries_by_key(&query.topic, hash, MAX_CANDIDATES)?;
        let mut more = found.len() == MAX_CANDIDATES;
        if matches!(query.question, MessageQuery::Key(_)) {
            let unindexed = self.view.entries_by_key(&query.topic, MORE_KEYS, MAX_CANDIDATES)?;
            if !unindexed.is_empty() {
                let view = self.view.clone();
                let query = query.clone();
                let (matches, is_partial) =
                    run_blocking(move || matching(&view, &query, unindexed)).await;
                found.extend(matches);
                more |= is_partial;
            }
        }
        found.retain(|(_, entry)| (query.from..query.until).contains(&entry.visible));
        Ok((found, more))
    }

    /// Searches the objects whose numbers are lower than `below`, newest first, for a few seconds.
    pub(crate) async fn search_tier(
        &self,
        query: &Query,
        below: u64,
        deadline: Instant,
    ) -> Result<TierPage, Error> {
        self.replica.catch_up(deadline).await?;
        let most = query.most.clamp(1, MAX_RESULTS);
        let (hash, enough) = match &query.question {
            MessageQuery::Id(id) => (id_hash(id), 1),
            MessageQuery::Key(key) => (tag_hash(key), most),
            MessageQuery::Offset(..) | MessageQuery::Any(_) => {
                return Err(Error::BadSetting {
                    field: "by",
                    why: "must be a message id or a key",
                });
            }
        };
        let Matches { mut found, examined, next, failure } =
            self.search_objects(query, hash, below, enough, step_deadline(deadline)).await?;
        // The store is down, or the caller would get no further.
        if let Some(error) = failure.clone().filter(|_| examined == 0) {
            return Err(error.into());
        }
        sort_newest_first(&mut found);
        let result = self.read_result(query, found, most, false, deadline).await?;
        Ok(TierPage { result, objects: examined, failure, next })
    }

    async fn search_objects(
        &self,
        query: &Query,
        hash: u64,
        below: u64,
        enough: usize,
        until: Instant,
    ) -> Result<Matches, Error> {
        let tiered = self.view.read(|state| {
            state.catalog.topics.id(&query.topic).filter(|id| !state.tier.cold(*id).is_empty())
        });
        let Some(topic) = tiered else { return Ok(Matches::default()) };
        let likely = likely_time(query).filter(|_| below == u64::MAX);
        let search = Search { topic, hash, times: query.from..query.until, below, likely, enough };
        Ok(self.view.require_tier()?.search(&search, until).await?)
    }
}

fn partial_result<T>(query: &Query, found: Vec<T>, error: Error) -> Result<Vec<T>, Error> {
    if found.is_empty() {
        return Err(error);
    }

    warn!(
        topic = %query.topic,
        error = %ErrorChain(&error),
        "classic query is incomplete; Apache's client shows only the matches that could be read"
    );
    Ok(found)
}

/// The end of a search in objects that the caller can continue.
fn step_deadline(deadline: Instant) -> Instant {
    let now = Instant::now();
    now + TIER_TIMEOUT.min(deadline.saturating_duration_since(now) / 2)
}

/// When a message with the query's id was probably sent. A gRPC client writes that into the id, and
/// a classic one derives the start of its query from it.
fn likely_time(query: &Query) -> Option<Timestamp> {
    let MessageQuery::Id(id) = &query.question else { return None };
    let seconds = id.get(18..26).filter(|_| id.len() == 34 && id.starts_with("01"));
    match seconds.and_then(|hex| u64::from_str_radix(hex, 16).ok()) {
        Some(seconds) => Some(Timestamp(ID_EPOCH_MS + seconds * 1000).minus(ID_CLOCK_SKEW)),
        None => Some(query.from).filter(|from| from.0 > 0),
    }
}

/// Also removes repeats: a message is found twice if it repeats a key, or was offloaded meanwhile.
fn sort_newest_first(found: &mut Vec<(QueueId, QueueEntry)>) {
    let mut seen = HashSet::new();
    found.retain(|(queue, entry)| seen.insert((*queue, entry.offset)));
    found.sort_by_key(|(_, entry)| Reverse((entry.visible, entry.position)));
}

/// Reads the candidates in the query's time range. Also returns whether a limit left some out.
fn matching(
    view: &View,
    query: &Query,
    mut candidates: Vec<(QueueId, QueueEntry)>,
) -> (Vec<(QueueId, QueueEntry)>, bool) {
    let is_full = candidates.len() == MAX_CANDIDATES;
    let until = Instant::now() + SEARCH_TIMEOUT / 2;
    candidates.retain(|(_, entry)| {
        (query.from..query.until).contains(&entry.visible)
            && Instant::now() < until
            && may_match(view, query, entry)
    });
    (candidates, is_full || Instant::now() >= until)
}
