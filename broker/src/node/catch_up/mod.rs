//! Takes the parts of specifications that are newer in another broker group of the cluster, so that
//! this one catches up after it missed a change or was restored.
//!
//! The leader polls each other leader. The response is empty while that one's stamp is unchanged. A
//! part is stored once two polls in a row have found it, because a change may still be on its way
//! here. The same poll brings [`quotas`], which have rules of their own. Deletions are never copied.

mod quotas;
mod restored;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::{StreamExt as _, stream};
use gateway_core::{AdminFanout, Directory, RemoteDirectory};
use proto::ErrorChain;
use proto::admin::{ListSpecsRequest, SpecParts};
use proto::spec::{Catalog, StoredGroup};
use proto::{BrokerName, Topic, queues};
use tracing::{debug, warn};

use self::restored::Restore;
use crate::api::admin::specs;
use crate::operations::{Broker, retention_time};

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval grows with the broker groups, and with the size of a comparison.
const PAUSE_PER_PEER: Duration = Duration::from_millis(100);
const PAUSE_PER_NAME: Duration = Duration::from_micros(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const CONCURRENT_PROPOSALS: usize = 32;

/// What this leader knows of another.
#[derive(Default)]
struct Peer {
    /// Its stamp when it last had nothing newer.
    stamp: Option<u64>,
    /// What the last poll found, by topic and consumer group.
    suspected: BTreeMap<(String, String), SpecParts>,
}

struct Task {
    broker: Arc<Broker>,
    admin: AdminFanout,
    /// The topics whose shorter retention was reported.
    reported: HashSet<Topic>,
    /// The consumer groups whose `expire_unread` was reported.
    reported_groups: HashSet<String>,
}

/// Runs until dropped, and works while this node leads.
pub(crate) async fn run(broker: Arc<Broker>, directory: Arc<RemoteDirectory>, admin: AdminFanout) {
    let mut task =
        Task { broker, admin, reported: HashSet::new(), reported_groups: HashSet::new() };
    let mut peers = BTreeMap::<BrokerName, Peer>::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let names = task.peers(&directory);
        peers.retain(|name, _| names.contains(name));
        for name in names {
            let pause = match task.poll(&name, peers.entry(name.clone()).or_default()).await {
                Ok(compared) => PAUSE_PER_PEER + PAUSE_PER_NAME.mul_f64(compared as f64),
                Err(error) => {
                    warn!(peer = %name, error = %ErrorChain(&*error), "failed to store a change that is newer in another broker group; will retry");
                    RETRY_INTERVAL
                }
            };
            tokio::time::sleep(pause).await;
        }
    }
}

impl Task {
    /// The other broker groups of this cluster that have a leader; none unless this node leads.
    fn peers(&self, directory: &RemoteDirectory) -> Vec<BrokerName> {
        let replica = &self.broker.replica;
        if replica.leading().is_err() {
            return Vec::new();
        }
        let cluster = &replica.effective_config().config.cluster;
        let mut names = directory.groups();
        names.retain(|name| {
            let group = directory.group(name).filter(|_| name != replica.name());
            group.is_some_and(|group| group.cluster == *cluster && group.leader.is_some())
        });
        names
    }

    /// Returns the number of names that it compared.
    async fn poll(&mut self, name: &BrokerName, peer: &mut Peer) -> Result<usize> {
        let mut request =
            ListSpecsRequest { all_topics: true, all_groups: true, ..Default::default() };
        let everything = request.clone();
        request.placed_on = self.broker.name().to_string();
        request.known_stamp = peer.stamp;
        request.with_quotas = true;

        let theirs = match self.admin.catalog_of(name, request, CALL_TIMEOUT).await {
            Ok(theirs) if theirs.stamp.is_some() && theirs.stamp == peer.stamp => return Ok(0),
            Ok(theirs) => theirs,
            Err(error) => {
                debug!(peer = %name, error = error.message, "failed to list specifications");
                return Ok(0);
            }
        };

        let mut result = quotas::copy(&self.broker, &theirs.quotas).await;

        // This fails only if the node no longer leads.
        let Ok(own) = specs::list(&self.broker, &everything).await else { return Ok(0) };
        let own = Catalog::from(own);

        let before = std::mem::take(&mut peer.suspected);
        let mut confirmed = Vec::new();
        for mut parts in self.newer_parts(name, &theirs, &own) {
            parts.is_copy = true;
            let key = (parts.topic.clone(), parts.group.clone());
            let checked = specs::command(&self.broker, parts.clone());
            match checked.and_then(|put| self.broker.catalog.check_spec(put)) {
                Ok(None) => {}
                Ok(Some(put)) if before.get(&key) == Some(&parts) => confirmed.push(put),
                Ok(Some(_)) => drop(peer.suspected.insert(key, parts)),
                Err(error) => result = Err(anyhow!("{}{}: {error}", key.0, key.1)),
            }
        }
        let catalog = &self.broker.catalog;
        let put = |put| catalog.put_spec(put, Instant::now() + CALL_TIMEOUT);
        let mut puts = stream::iter(confirmed).map(put).buffer_unordered(CONCURRENT_PROPOSALS);
        while let Some(outcome) = puts.next().await {
            result = result.and(outcome.map_err(Into::into));
        }
        peer.stamp = theirs.stamp.filter(|_| result.is_ok() && peer.suspected.is_empty());
        result.map(|()| theirs.topics.len() + theirs.groups.len() + theirs.quotas.len())
    }

    fn newer_parts(
        &mut self,
        peer: &BrokerName,
        theirs: &Catalog,
        own: &Catalog,
    ) -> Vec<SpecParts> {
        let broker = Arc::clone(&self.broker);
        let history =
            broker.view().read(|state| state.queues.history().map(|history| history.began));
        let restore = history.map(|began| Restore { began_ms: began.map(|time| time.0) });
        let settings = broker.replica.tunables().retention;

        let mut all = Vec::new();
        for (name, newer) in &theirs.topics {
            let Some(topic) = name.parse().ok().filter(|topic| !queues::is_internal(topic)) else {
                continue;
            };
            let known = own.topics.get(name);
            let mut parts = newer.parts_for(broker.name().as_str(), known, peer.as_str());
            let time = |ms| retention_time(&settings, &topic, ms).unwrap_or(u64::MAX);
            if let Some((restore, known)) = restore.zip(known)
                && restore.spare_topic(known, time, &mut parts)
                && self.reported.insert(topic.clone())
            {
                warn!(%topic, "other broker groups have a shorter retention, or expire unread messages; set the right one with mqadmin updateTopic");
            }
            all.push(parts);
        }
        for (name, newer) in &theirs.groups {
            let Some(known) = own.groups.get(name) else {
                all.push(newer.parts_newer_than(&StoredGroup::new(name)));
                continue;
            };
            let mut parts = newer.parts_newer_than(known);
            if restore.is_some_and(|restore| restore.spare_group(known, &mut parts))
                && self.reported_groups.insert(name.clone())
            {
                warn!(group = %name, "other broker groups expire this consumer group's unread messages; set the right value with mqadmin updateSubGroup --expireUnread");
            }
            all.push(parts);
        }
        all.retain(|parts| !parts.is_empty());
        all
    }
}
