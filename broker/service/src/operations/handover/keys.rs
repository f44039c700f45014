//! Looks for deduplication keys at other broker groups, and removes expired ones.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::MutexGuard;
use proto::ErrorChain;
use proto::admin::KeyRanges;
use proto::placement_rpc::{FindKeysRequest, FoundKey, PlacementHistory};
use proto::queues::STALE_ROUTE;
use proto::{BrokerName, Timestamp, Topic};
use tracing::debug;

use super::{CALL_TIMEOUT, HandoverOps, hosts_of, unreachable};
use crate::machine::{Command, ExpireKeys, KeyRecord, Rejection, SendKey};
use crate::replica::Error;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum keys in one `FindKeys`.
pub(super) const MAX_KEYS: usize = 4096;

/// The keys that each other broker group had before, by topic. An entry is of one placement version.
pub(super) type FormerKeys = HashMap<Topic, (u64, BTreeMap<BrokerName, Vec<KeyRanges>>)>;

/// A key that another broker group has stored.
#[derive(Debug, Clone)]
pub(crate) struct EarlierKey {
    pub(crate) broker: BrokerName,
    pub(crate) record: KeyRecord,
    pub(crate) ticket: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacedKey<'a> {
    pub(crate) key: &'a SendKey,
    /// The hash that placed its message; `None` if the producer did.
    pub(crate) placed_by: Option<u64>,
}

/// What other broker groups have under a message's key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Elsewhere {
    /// The message that it repeats, as the broker group of that message sees it.
    pub(crate) earlier: Option<EarlierKey>,
    /// When the key was last taken, even by a message that was recalled or purged since.
    pub(crate) last_taken: Timestamp,
}

/// An error means that it is unknown.
type Found = Result<Elsewhere, Error>;

/// The earliest time at which a key can have been stored that is still in the window at `now`.
/// A classic producer may use its old route for a while after a change.
pub(super) fn window_start(history: &PlacementHistory, now: Timestamp) -> Timestamp {
    let window_ms = history.deduplication().map_or(0, |settings| settings.window_ms);
    now.minus(Duration::from_millis(window_ms)).minus(STALE_ROUTE)
}

impl HandoverOps {
    pub(super) fn former_keys(&self) -> MutexGuard<'_, FormerKeys> {
        self.former_keys.lock()
    }

    /// Whether another broker group may have a key that this one is sent now.
    pub(crate) fn may_be_elsewhere(
        &self,
        history: &PlacementHistory,
        placed_by: Option<u64>,
    ) -> bool {
        // A producer chooses from the broker groups that are up, so its repeat can go to any.
        let writable_hosts = history.placement().map_or(0, |placement| placement.queues.len());
        (placed_by.is_none() && writable_hosts > 1) || self.has_moved(history, placed_by)
    }

    fn has_moved(&self, history: &PlacementHistory, placed_by: Option<u64>) -> bool {
        history.epochs.len() > 1
            && history.was_elsewhere(placed_by, window_start(history, self.view.now()))
    }

    /// Returns one result for each key.
    pub(crate) async fn find_elsewhere(
        &self,
        topic: &Topic,
        history: &PlacementHistory,
        keys: &[PlacedKey<'_>],
        is_import: bool,
        deadline: Instant,
    ) -> Vec<Found> {
        let mut hosts = self.view.read(|state| hosts_of(state, topic));
        hosts.retain(|host| host != self.replica.name());
        if let Some(placement) = history.placement().filter(|_| !self.has_moved(history, None)) {
            hosts.retain(|host| placement.queues_at(host.as_str()) > 0);
        }

        let version = history.version();
        let has_unplaced_keys = keys.iter().any(|key| key.placed_by.is_none());
        let mut asked = Vec::new();
        let mut calls = Vec::new();
        for host in &hosts {
            for positions in self.positions_for(host, topic, version, keys).chunks(MAX_KEYS) {
                let keys: Vec<_> = positions.iter().map(|position| keys[*position].key).collect();
                let mut request = request_for(host, topic, &keys, is_import);
                request.has_unplaced_keys = has_unplaced_keys;
                asked.extend_from_slice(positions);
                calls.push(async move {
                    let response = self.find_at(host, topic, version, request, deadline).await;
                    let results = response.and_then(|found| match_keys(host, &keys, found));
                    results.unwrap_or_else(|error| vec![Err(error); keys.len()])
                });
            }
        }

        let mut results = vec![Ok(Elsewhere::default()); keys.len()];
        for (position, result) in asked.into_iter().zip(join_all(calls).await.concat()) {
            merge(&mut results[position], result);
        }
        results
    }

    /// The positions of the keys that `host` may have, as far as it has told.
    fn positions_for(
        &self,
        host: &BrokerName,
        topic: &Topic,
        version: u64,
        keys: &[PlacedKey<'_>],
    ) -> Vec<usize> {
        let all = self.former_keys();
        let former = match all.get(topic) {
            Some((known, by_host)) if *known == version && !self.claims.has_unplaced(topic) => {
                by_host.get(host)
            }
            _ => None,
        };

        let may_have = |position: &usize| match (former, keys[*position].placed_by) {
            (Some(former), Some(hash)) => former.iter().any(|ranges| ranges.contains(hash)),
            _ => true,
        };
        (0..keys.len()).filter(may_have).collect()
    }

    async fn find_at(
        &self,
        host: &BrokerName,
        topic: &Topic,
        version: u64,
        request: FindKeysRequest,
        deadline: Instant,
    ) -> Result<Vec<FoundKey>, Error> {
        let deadline = deadline.min(Instant::now() + CALL_TIMEOUT);
        let response = self.peers()?.find_keys(host, request, deadline).await;
        let response = response.map_err(|refusal| unreachable(host, &refusal))?;

        if response.placement_version.is_none_or(|theirs| theirs >= version) {
            let mut all = self.former_keys();
            let known = all.entry(topic.clone()).or_default();
            if known.0 != version {
                *known = (version, BTreeMap::new());
            }
            known.1.insert(host.clone(), response.former_keys);
        }
        Ok(response.found)
    }
}

/// Keeps the newest of what two broker groups have.
fn merge(known: &mut Found, other: Found) {
    let stamp = |found: &Elsewhere| found.earlier.as_ref().map(|earlier| earlier.record.stamp);
    match (known, other) {
        (Err(_), _) => {}
        (known, Err(error)) => *known = Err(error),
        (Ok(known), Ok(other)) => {
            known.last_taken = known.last_taken.max(other.last_taken);
            if stamp(known) < stamp(&other) {
                known.earlier = other.earlier;
            }
        }
    }
}

fn request_for(
    host: &BrokerName,
    topic: &Topic,
    keys: &[&SendKey],
    is_import: bool,
) -> FindKeysRequest {
    let mut request = FindKeysRequest {
        broker_name: host.to_string(),
        topic: topic.to_string(),
        is_import,
        ..Default::default()
    };

    for key in keys {
        let mut encoded = Vec::new();
        key.encode(&mut encoded);
        request.send_keys.push(encoded.into());
        // A leader of 0.1.5 counts these, to know how many `send_keys` there are.
        request.keys.push(Bytes::copy_from_slice(&key.coarse_key.to_be_bytes()));
    }
    request
}

/// Returns one result for each key of a request.
fn match_keys(
    host: &BrokerName,
    keys: &[&SendKey],
    found: Vec<FoundKey>,
) -> Result<Vec<Found>, Error> {
    let malformed = || unreachable(host, &"its response is malformed");
    let mut results = vec![Ok(Elsewhere::default()); keys.len()];

    for FoundKey { mut record, ticket, is_unresolved, position, .. } in found {
        let record = KeyRecord::decode(&mut record);
        let result = if is_unresolved {
            Err(Rejection::KeyInTransaction.into())
        } else {
            let record = record.clone().ok_or_else(malformed)?;
            let last_taken = record.stamp;
            Ok(Elsewhere {
                earlier: Some(EarlierKey { broker: host.clone(), record, ticket }),
                last_taken,
            })
        };

        if let Some(position) = position {
            *results.get_mut(position as usize).ok_or_else(malformed)? = result;
            continue;
        }

        // No message repeats this record. It only shows when its key was last taken.
        let record = record.ok_or_else(malformed)?;
        for (key, slot) in keys.iter().zip(&mut results) {
            if key.key == record.key {
                merge(slot, Ok(Elsewhere { earlier: None, last_taken: record.stamp }));
            }
        }
    }

    Ok(results)
}

/// The leader's task that removes the keys which have left their windows.
pub async fn expire(ops: Arc<HandoverOps>) {
    loop {
        let now = ops.view.now();
        ops.view.read(|state| {
            let is_asked = |topic: &Topic| {
                let history = state.catalog.placement_history(topic);
                history
                    .is_some_and(|history| history.was_elsewhere(None, window_start(history, now)))
            };
            ops.former_keys().retain(|topic, _| is_asked(topic));

            ops.claims.retain_unplaced(|topic, asked| {
                let history = state.catalog.placement_history(topic);
                history.is_some_and(|history| asked >= window_start(history, now))
            });
        });

        let mut keys = 0;
        let mut expired = Vec::new();
        for topic in ops.placed_topics(|_| true) {
            let (count, has_expired) = ops.view.read(|state| state.key_window_status(&topic, now));
            keys += count;
            expired.extend(has_expired.then_some(topic));
        }

        ops.replica.metrics.placement.keys.set(i64::try_from(keys).unwrap_or(i64::MAX));
        for topics in expired.chunks(ExpireKeys::MAX_TOPICS) {
            let command = Command::ExpireKeys(ExpireKeys(topics.to_vec()));
            if let Err(error) =
                ops.replica.administer(&command, Instant::now() + CALL_TIMEOUT).await
            {
                debug!(error = %ErrorChain(&error), "failed to remove expired keys; will retry");
            }
        }
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}
