//! The leader's task that confirms new placements. Sends of gained keys wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::ErrorChain;
use proto::placement_rpc::PlacementHistory;
use proto::{BrokerName, Topic};
use tracing::{debug, info};

use super::{CALL_TIMEOUT, HandoverOps, hosts_of, query};
use crate::machine::{Command, ConfirmPlacement};

/// The others usually get a change within milliseconds. The pause doubles while one lacks it.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);

pub async fn run(ops: Arc<HandoverOps>) {
    let mut topics_changed = ops.view.topics_changed();
    let mut pause = FIRST_PAUSE;
    loop {
        topics_changed.mark_unchanged();
        ops.confirm_placements().await;
        tokio::time::sleep(FIRST_PAUSE).await;
        pause = match tokio::time::timeout(pause, topics_changed.changed()).await {
            Ok(Ok(())) => FIRST_PAUSE,
            Ok(Err(_)) => return,
            Err(_) => MAX_PAUSE.min(pause * 2),
        };
    }
}

impl HandoverOps {
    /// The topics that have a placement history that is wanted.
    pub(super) fn placed_topics(
        &self,
        is_wanted: impl Fn(&PlacementHistory) -> bool,
    ) -> Vec<Topic> {
        self.view.list(
            |state| state.catalog.placements.by_topic(),
            |state, id, history| {
                is_wanted(history).then(|| state.catalog.topics.get(*id).name().clone())
            },
        )
    }

    async fn confirm_placements(&self) {
        let mut versions = BTreeMap::<Topic, u64>::new();
        let mut topics_by_host = BTreeMap::<BrokerName, Vec<Topic>>::new();
        for topic in self.placed_topics(|history| !history.is_confirmed()) {
            self.view.read(|state| {
                let history = state.catalog.placement_history(&topic);
                let Some(history) = history.filter(|history| !history.is_confirmed()) else {
                    return;
                };

                versions.insert(topic.clone(), history.version());
                let hosts = hosts_of(state, &topic).into_iter();
                for host in hosts.filter(|host| host != self.replica.name()) {
                    topics_by_host.entry(host).or_default().push(topic.clone());
                }
            });
        }

        let calls = topics_by_host.iter().map(|(host, topics)| async move {
            let queries: Vec<_> = topics.iter().map(|topic| query(topic, None)).collect();
            self.progress_at(host, &queries).await
        });
        let answers = join_all(calls.collect::<Vec<_>>()).await;
        for (topic, answer) in topics_by_host.values().flatten().zip(answers.into_iter().flatten())
        {
            // A higher version does not do: of two concurrent changes, only one may be confirmed.
            let own = versions.get(topic);
            let is_unconfirmed = answer.is_none_or(|answer| {
                answer.placement_version.is_some_and(|version| Some(&version) != own)
            });
            if is_unconfirmed {
                versions.remove(topic);
            }
        }
        let proposals = versions.into_iter().map(|(topic, version)| self.confirm(topic, version));
        join_all(proposals.collect::<Vec<_>>()).await;
    }

    async fn confirm(&self, topic: Topic, version: u64) {
        let command = Command::ConfirmPlacement(ConfirmPlacement { topic: topic.clone(), version });
        match self.replica.administer(&command, Instant::now() + CALL_TIMEOUT).await {
            Ok(()) => info!(%topic, version, "placement confirmed"),
            Err(error) => {
                debug!(%topic, error = %ErrorChain(&error), "failed to confirm a placement; will retry");
            }
        }
    }
}
