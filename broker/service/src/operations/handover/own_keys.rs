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
        let mut response = FindKeysResponse::default();
        for position in 0..request.send_keys.len() {
            // One key at a time, so that applying goes on.
            response
                .found
                .extend(self.view.read(|state| find(state, &topic, request, position, now))?);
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

fn find(
    state: &State,
    topic: &Topic,
    request: &FindKeysRequest,
    position: usize,
    now: Timestamp,
) -> Result<Option<FoundKey>, Error> {
    let key = SendKey::decode(&mut request.send_keys[position].clone()).ok_or(MALFORMED_KEY)?;

    let mut found = FoundKey::default();
    match state.find_repeat(topic, &key, request.is_import, now).map_err(|error| store(&error))? {
        KeyLookup::New => {
            // The key's message is gone, but it has replaced any older one of another broker group.
            let latest = state.find_key(topic, key.key, now).map_err(|error| store(&error))?;
            let latest = latest.filter(|record| record.digests.is_some());
            return Ok(latest.map(|record| describe(state, topic, &record)));
        }
        KeyLookup::Repeat(record) => found = describe(state, topic, &record),
        KeyLookup::InTransaction(_) => found.is_unresolved = true,
    }

    found.position = Some(u32::try_from(position).expect("a request is bounded"));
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
