//! Looks for deduplication keys at their previous owners, and removes expired ones.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use proto::admin::KeyRanges;
use proto::placement_rpc::{FindKeysRequest, FindKeysResponse, FoundKey, PlacementHistory};
use proto::queues::STALE_ROUTE;
use proto::{BrokerName, Timestamp, Topic};
use tracing::debug;

use super::{CALL_TIMEOUT, HandoverOps, hosts_of, placement_version, unreachable};
use crate::machine::{Command, ExpireKeys, KeyRecord};
use crate::replica::{Error, error::store};

const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum keys in one `FindKeys`.
const MAX_KEYS: usize = 4096;

/// The keys that each other broker group had before, by topic. An entry is of one placement version.
pub(super) type FormerKeys = HashMap<Topic, (u64, BTreeMap<BrokerName, Vec<KeyRanges>>)>;

/// A key that another broker group has stored.
#[derive(Debug, Clone)]
pub(crate) struct EarlierKey {
    pub(crate) broker: BrokerName,
    pub(crate) record: KeyRecord,
    pub(crate) ticket: u64,
    pub(crate) is_unresolved: bool,
}

/// A deduplication key, and the hash that placed its message; `None` if the producer did.
pub(crate) type PlacedKey = (u128, Option<u64>);

/// The earliest time at which a key can have been stored that is still in the window at `now`.
/// A classic producer may use its old route for a while after a change.
fn window_start(history: &PlacementHistory, now: Timestamp) -> Timestamp {
    let window_ms = history.deduplication().map_or(0, |settings| settings.window_ms);
    now.minus(Duration::from_millis(window_ms)).minus(STALE_ROUTE)
}

impl HandoverOps {
    pub(super) fn former_keys(&self) -> MutexGuard<'_, FormerKeys> {
        self.former_keys.lock().expect("no holder panics")
    }

    /// Whether another broker group may have a key that this one owns now.
    pub(crate) fn may_be_elsewhere(
        &self,
        history: &PlacementHistory,
        placed_by: Option<u64>,
    ) -> bool {
        history.epochs.len() > 1
            && history.was_elsewhere(placed_by, window_start(history, self.view.now()))
    }

    /// Those of the keys that other broker groups have. Fails if one that may have any is silent.
    pub(crate) async fn find_elsewhere(
        &self,
        topic: &Topic,
        version: u64,
        keys: &[PlacedKey],
        deadline: Instant,
    ) -> Result<Vec<EarlierKey>, Error> {
        let mut hosts = self.view.read(|state| hosts_of(state, topic));
        hosts.retain(|host| host != self.replica.name());
        let mut calls = Vec::new();
        for host in &hosts {
            for chunk in self.keys_for(host, topic, version, keys).chunks(MAX_KEYS) {
                let mut request = FindKeysRequest::default();
                request.broker_name = host.to_string();
                request.topic = topic.to_string();
                request.keys = chunk.to_vec();
                calls.push(self.find_at(host, topic, version, request, deadline));
            }
        }
        Ok(try_join_all(calls).await?.concat())
    }

    /// The keys that `host` may have, as far as it has told.
    fn keys_for(
        &self,
        host: &BrokerName,
        topic: &Topic,
        version: u64,
        keys: &[PlacedKey],
    ) -> Vec<Bytes> {
        let all = self.former_keys();
        let former = all.get(topic).filter(|it| it.0 == version).and_then(|it| it.1.get(host));
        let may_have = |(_, placed_by): &&PlacedKey| {
            former.zip(*placed_by).is_none_or(|(all, hash)| all.iter().any(|it| it.contains(hash)))
        };
        keys.iter()
            .filter(may_have)
            .map(|(key, _)| Bytes::copy_from_slice(&key.to_be_bytes()))
            .collect()
    }

    async fn find_at(
        &self,
        host: &BrokerName,
        topic: &Topic,
        version: u64,
        request: FindKeysRequest,
        deadline: Instant,
    ) -> Result<Vec<EarlierKey>, Error> {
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
        let earlier = |FoundKey { mut record, ticket, is_unresolved, .. }| {
            let record = KeyRecord::decode(&mut record);
            let record = record.ok_or_else(|| unreachable(host, &"its response is malformed"))?;
            Ok(EarlierKey { broker: host.clone(), record, ticket, is_unresolved })
        };
        response.found.into_iter().map(earlier).collect()
    }

    /// This broker group's response to another leader.
    pub(crate) async fn find_own_keys(
        &self,
        request: &FindKeysRequest,
        deadline: Instant,
    ) -> Result<FindKeysResponse, Error> {
        if request.keys.len() > MAX_KEYS {
            return Err(Error::TooManyEntries { found: request.keys.len(), max: MAX_KEYS });
        }
        let topic: Topic = request.topic.parse()?;
        self.replica.catch_up(deadline).await?;
        let now = self.view.now();
        let mut response = FindKeysResponse::default();
        for key in &request.keys {
            let key = key[..].try_into().map(u128::from_be_bytes);
            let key =
                key.map_err(|_| Error::BadSetting { field: "key", why: "must be 16 bytes" })?;
            // One key at a time, so that applying goes on.
            self.view.read(|state| {
                if let Some(record) = state.find_key(&topic, key, now).map_err(|it| store(&it))? {
                    let mut found = FoundKey::default();
                    let mut encoded = Vec::new();
                    record.encode(&mut encoded);
                    found.record = encoded.into();
                    found.ticket = state.ticket_of(&topic, record.location);
                    found.is_unresolved = state.is_unresolved(record.location);
                    response.found.push(found);
                }
                Ok::<_, Error>(())
            })?;
            tokio::task::coop::consume_budget().await;
        }
        self.view.read(|state| {
            response.placement_version = placement_version(state, &topic);
            let Some(history) = state.catalog.placement_history(&topic) else { return };
            if !state.keys_remain(&topic, now).is_zero() {
                let recent = history.changes_since(window_start(history, now));
                response.former_keys =
                    recent.filter_map(|(before, _)| before.keys.clone()).collect();
            }
        });
        Ok(response)
    }
}

/// The leader's task that removes the keys which have left their windows.
pub(crate) async fn expire(ops: Arc<HandoverOps>) {
    loop {
        let now = ops.view.now();
        let (keys, expired) = ops.view.read(|state| {
            let is_asked = |topic: &Topic| {
                let history = state.catalog.placement_history(topic);
                history.is_some_and(|it| it.was_elsewhere(None, window_start(it, now)))
            };
            ops.former_keys().retain(|topic, _| is_asked(topic));
            state.key_window_status(now)
        });
        ops.replica.metrics.placement.keys.set(i64::try_from(keys).unwrap_or(i64::MAX));
        for topics in expired.chunks(ExpireKeys::MAX_TOPICS) {
            let command = Command::ExpireKeys(ExpireKeys(topics.to_vec()));
            if let Err(error) =
                ops.replica.administer(&command, Instant::now() + CALL_TIMEOUT).await
            {
                debug!(%error, "failed to remove expired keys; will retry");
            }
        }
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}
