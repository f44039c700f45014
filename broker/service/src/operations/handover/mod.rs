//! Hands message groups and deduplication keys from queue to queue when a topic's placement changes.
//!
//! A change reaches the topic's broker groups one by one. For each of them:
//!
//! 1. It applies the change. From then on it refuses the keys that it has lost.
//! 2. Its leader sees that all others have the change, and commits `ConfirmPlacement` (`confirm`).
//!    From then on it takes the keys that it has gained. So no key has two owners at a time.
//! 3. For one deduplication window, it looks for a gained key at the others first (`keys`).
//! 4. It holds back the messages of a gained message group from an ordered consumer group (`gate`),
//!    until the leaders report that the earlier ones are finished (`progress`). Once all are, it
//!    commits `FinishHandover`, and asks no more. Messages that a classic consumer skips without a
//!    commit are finished too (`skipped`), and so are those that a pull consumer has read and does not
//!    commit (`read`).
//!
//! Decision 45 has the reasons. A consumer group's rollout is handed over too (`rollouts`).

mod admin;
mod claims;
pub mod confirm;
mod gate;
mod holds;
pub mod keys;
mod own_keys;
pub mod progress;
mod read;
mod rollouts;
mod skipped;

pub(crate) use claims::Claim;
pub(crate) use gate::Gate;
pub(crate) use keys::{EarlierKey, Elsewhere, PlacedKey};

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use gateway_core::HandoverClient;
use parking_lot::Mutex;
use proto::placement_rpc::{GetProgressRequest, Progress, ProgressQuery};
use proto::{BrokerName, ConsumerGroup, Topic};

use crate::machine::State;
use crate::operations::clients::ClientOps;
use crate::operations::rollouts::RolloutOps;
use crate::replica::{Error, PlacementError, Replica, SubscriptionKey, View};

/// A leader that takes longer is asked again in the next round.
const CALL_TIMEOUT: Duration = Duration::from_millis(1500);
/// Maximum queries in one `GetProgress`.
const MAX_QUERIES: usize = 256;

#[derive(Debug)]
pub struct HandoverOps {
    replica: Arc<Replica>,
    view: View,
    clients: Arc<ClientOps>,
    rollouts: Arc<RolloutOps>,
    inquiries: Mutex<rollouts::Inquiries>,
    skipped: Mutex<skipped::SkippedRuns>,
    read: Mutex<read::ReadPositions>,
    /// Set once the node has a directory.
    pub peers: OnceLock<HandoverClient>,
    watches: Mutex<gate::Watches>,
    former_keys: Mutex<keys::FormerKeys>,
    pub(crate) claims: claims::Claims,
}

impl HandoverOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        clients: Arc<ClientOps>,
        rollouts: Arc<RolloutOps>,
    ) -> Self {
        Self {
            view: replica.view.clone(),
            replica,
            clients,
            rollouts,
            inquiries: Mutex::default(),
            skipped: Mutex::default(),
            read: Mutex::default(),
            peers: OnceLock::new(),
            watches: Mutex::default(),
            former_keys: Mutex::default(),
            claims: claims::Claims::default(),
        }
    }

    /// Forgets the state that only a leader keeps.
    pub(super) fn clear(&self) {
        self.skipped_runs().clear();
        self.read_positions().clear();
        self.watches().clear();
        self.inquiries().clear();
        self.former_keys().clear();
        let metrics = &self.replica.metrics.placement;
        metrics.keys.set(0);
        metrics.waiting_groups.set(0);
    }

    /// This broker group's answers to the queries of any leader.
    pub(crate) async fn own_progress(
        &self,
        queries: &[ProgressQuery],
        deadline: Instant,
    ) -> Result<Vec<Progress>, Error> {
        if queries.len() > MAX_QUERIES {
            return Err(Error::TooManyEntries { found: queries.len(), max: MAX_QUERIES });
        }
        self.replica.catch_up(deadline).await?;
        let answer = |query: &ProgressQuery| {
            let topic: Topic = query.topic.parse()?;
            let group = (!query.group.is_empty()).then(|| query.group.parse::<ConsumerGroup>());
            let group = group.transpose()?;

            let mut progress = Progress::default();
            self.view.read(|state| {
                progress.placement_version = placement_version(state, &topic);
                progress
                    .backlogs
                    .extend(group.iter().flat_map(|group| self.backlogs(state, group, &topic)));
            });
            if let Some(group) = group {
                let key = SubscriptionKey { group, topic };
                progress.rollout_filters = self.rollouts.awaited_expressions(&key);
            }
            Ok(progress)
        };
        queries.iter().map(answer).collect()
    }

    /// One answer for each query; `None` where the leader of `host` gave none.
    async fn progress_at(
        &self,
        host: &BrokerName,
        queries: &[ProgressQuery],
    ) -> Vec<Option<Progress>> {
        let mut answers = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(MAX_QUERIES) {
            match self.ask(host, chunk).await {
                Ok(progress) if progress.len() == chunk.len() => {
                    answers.extend(progress.into_iter().map(Some));
                }
                result => {
                    tracing::debug!(%host, error = ?result.err(), "no progress of hand-overs; will retry");
                    break;
                }
            }
        }
        answers.resize(queries.len(), None);
        answers
    }

    async fn ask(
        &self,
        host: &BrokerName,
        queries: &[ProgressQuery],
    ) -> Result<Vec<Progress>, Error> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        if host == self.replica.name() {
            return self.own_progress(queries, deadline).await;
        }
        let request =
            GetProgressRequest { broker_name: host.to_string(), queries: queries.to_vec() };
        let response = self.peers()?.get_progress(host, request, deadline).await;
        Ok(response.map_err(|refusal| unreachable(host, &refusal))?.progress)
    }

    fn peers(&self) -> Result<&HandoverClient, Error> {
        self.peers.get().ok_or(Error::Stopped)
    }
}

fn unreachable(host: &BrokerName, why: &dyn std::fmt::Display) -> Error {
    PlacementError::Unreachable { host: host.clone(), why: why.to_string() }.into()
}

/// `None` if there is no such topic.
fn placement_version(state: &State, topic: &Topic) -> Option<u64> {
    state.topic(topic)?;
    Some(state.catalog.placement_history(topic).map_or(0, |history| history.version()))
}

/// All broker groups of a topic, this one included.
fn hosts_of(state: &State, topic: &Topic) -> Vec<BrokerName> {
    let hosts = state.topic(topic).into_iter().flat_map(|known| &known.config().placement);
    hosts.map(|(name, _)| name.clone()).collect()
}

fn query(topic: &Topic, group: Option<&ConsumerGroup>) -> ProgressQuery {
    ProgressQuery {
        topic: topic.to_string(),
        group: group.map(ToString::to_string).unwrap_or_default(),
    }
}
