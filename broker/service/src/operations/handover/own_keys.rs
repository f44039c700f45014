//! Responds to another leader that looks for deduplication keys here.

use std::time::Instant;

use proto::placement_rpc::{FindKeysRequest, FindKeysResponse, FoundKey};
use proto::{Timestamp, Topic};

use super::keys::{MAX_KEYS, window_start};
use super::{HandoverOps, placement_version};
use crate::machine::{KeyLookup, KeyRecord, SendKey, State};
use crate::replica::{Error, error::store};

const MALFORMED_KEY: Error = Error::BadSetting { field: "key", why: "has a wrong length" };

impl HandoverOps {
    pub(crate) async fn find_own_keys(
        &self,
        request: &FindKeysRequest,
        deadline: Instant,
    ) -> Result<FindKeysResponse, Error> {
        if request.send_keys.len() > MAX_KEYS {
            return Err(Error::TooManyEntries { found: request.send_keys.len(), max: MAX_KEYS });
        }
        let topic: Topic = request.topic.parse()?;
        self.replica.catch_up(deadline).await?;

        let now = self.view.now();
        if request.has_unplaced_keys {
            self.claims.note_unplaced(&topic, now);
        }

        let mut response = FindKeysResponse::default();
        for (position, key) in (0..).zip(&request.send_keys) {
            let key = SendKey::decode(&mut key.clone()).ok_or(MALFORMED_KEY)?;
            // A claim ends after its message is stored, so it must be read before the state.
            let is_claimed = self.claims.is_claimed(&topic, key.coarse_key);
            let asked = Asked { key, position, is_import: request.is_import, is_claimed };

            // One key at a time, so that applying goes on.
            response.found.extend(self.view.read(|state| find(state, &topic, &asked, now))?);
            tokio::task::coop::consume_budget().await;
        }

        self.view.read(|state| {
            response.placement_version = placement_version(state, &topic);
            let Some(history) = state.catalog.placement_history(&topic) else { return };
            if state.has_keys(&topic, now) {
                let recent = history.changes_since(window_start(history, now));
                response.former_keys =
                    recent.filter_map(|(before, _)| before.keys.clone()).collect();
            }
        });
        Ok(response)
    }
}

/// One key of a request.
struct Asked {
    key: SendKey,
    position: u32,
    is_import: bool,
    /// A send with this key is in flight here.
    is_claimed: bool,
}

fn find(
    state: &State,
    topic: &Topic,
    asked: &Asked,
    now: Timestamp,
) -> Result<Option<FoundKey>, Error> {
    let key = &asked.key;

    let mut found = FoundKey::default();
    match state.find_repeat(topic, key, asked.is_import, now).map_err(|error| store(&error))? {
        KeyLookup::New if asked.is_claimed => found.is_unresolved = true,
        KeyLookup::New => {
            // The key's message is gone, but it has replaced any older one of another broker group.
            let latest = state.find_key(topic, key.key, now).map_err(|error| store(&error))?;
            let latest = latest.filter(|record| record.digests.is_some());
            return Ok(latest.map(|record| describe(state, topic, &record)));
        }
        KeyLookup::Repeat(record) => found = describe(state, topic, &record),
        KeyLookup::InTransaction(_) => found.is_unresolved = true,
    }

    found.position = Some(asked.position);
    Ok(Some(found))
}

fn describe(state: &State, topic: &Topic, record: &KeyRecord) -> FoundKey {
    let mut encoded = Vec::new();
    record.encode(&mut encoded);

    FoundKey {
        record: encoded.into(),
        ticket: state.ticket_of(topic, record.location),
        is_unresolved: state.is_unresolved(record.location),
        ..Default::default()
    }
}
