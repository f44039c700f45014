//! Shares this broker group's subscriptions with the other broker groups of a topic, so that lag,
//! starting offsets, retention and topic removal there account for those consumer groups.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use gateway_core::{AdminFanout, Directory, RemoteDirectory};
use proto::admin::admin_server::Admin;
use proto::admin::{AddSubscriptionsRequest, Subscription};
use proto::queues::SUBSCRIPTIONS_PER_REQUEST;
use proto::{BrokerName, ConsumerGroup, Timestamp, Topic};
use tracing::debug;

use super::CatalogOps;
use crate::machine::State;
use crate::replica::View;

const INTERVAL: Duration = Duration::from_secs(1);
/// Topic changes are collected for this long per known notice, since a round reads them all.
const PAUSE_PER_NOTICE: Duration = Duration::from_micros(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A subscription, and a broker group that must know it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Notice {
    host: BrokerName,
    topic: Topic,
    group: ConsumerGroup,
    /// As in [`Subscription`].
    known_deletion: u64,
    has_position: bool,
}

/// Runs until dropped, and works while this node leads. Each notice is sent once: sending it again
/// would undo a deletion of the consumer group that is still in progress.
pub async fn run(ops: Arc<CatalogOps>, directory: Arc<RemoteDirectory>, admin: AdminFanout) {
    let mut sent = HashSet::<Notice>::new();
    let mut topics = ops.view.topics_changed();
    let mut complete_at = None;
    loop {
        let topics_changed = async {
            tokio::time::sleep(PAUSE_PER_NOTICE.mul_f64(sent.len() as f64)).await;
            topics.changed().await
        };
        tokio::select! {
            Ok(()) = topics_changed => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
        if !ops.replica.is_leader() || directory.groups().len() < 2 {
            sent = HashSet::new();
            complete_at = None;
            continue;
        }
        // A host that the directory lacks is in another cluster, with consumer groups of its own.
        let mut hosts = directory.groups();
        hosts.retain(|host| directory.group(host).is_some());
        let subscriptions = ops.view.read(State::subscriptions_version);
        let version = (subscriptions, hosts);
        if complete_at.as_ref() == Some(&version) {
            continue;
        }
        let mut due = notices(&ops.view, ops.replica.name());
        sent.retain(|notice| due.remove(notice).is_some());
        let due: Vec<_> = due.into_iter().filter(|(to, _)| version.1.contains(&to.host)).collect();
        let calls = due.chunk_by(|a, b| a.0.host == b.0.host).map(|notices| send(&admin, notices));
        let taken: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        complete_at = (taken.len() == due.len()).then_some(version);
        sent.extend(taken);
    }
}

fn notices(view: &View, own: &BrokerName) -> BTreeMap<Notice, Timestamp> {
    let notices = view.list(
        |state| state.subscriptions.by_key(),
        |state, (group, topic), subscription| {
            let group = state.catalog.groups.name(*group);
            let topic = state.catalog.topics.get(*topic);
            let since = subscription.since.unwrap_or_default();
            let known_deletion = state.catalog.tombstones.of_group(group);

            let has_position = state.has_position(group, topic.name());
            let others = topic.config().placement.iter().filter(|(host, _)| host != own);
            let notice = |host: &BrokerName| Notice {
                host: host.clone(),
                topic: topic.name().clone(),
                group: group.clone(),
                known_deletion,
                has_position,
            };
            Vec::from_iter(others.map(|(host, _)| (notice(host), since)))
        },
    );
    BTreeMap::from_iter(notices)
}

/// Sends notices that are all for one broker group, and returns those that it took.
async fn send(admin: &impl Admin, notices: &[(Notice, Timestamp)]) -> Vec<Notice> {
    let mut taken = Vec::new();
    for chunk in notices.chunks(SUBSCRIPTIONS_PER_REQUEST) {
        let host = &chunk[0].0.host;
        let mut add =
            AddSubscriptionsRequest { broker_name: host.to_string(), ..Default::default() };
        for (notice, since) in chunk {
            let wire = Subscription {
                topic: notice.topic.to_string(),
                group: notice.group.to_string(),
                known_deletion: Some(notice.known_deletion),
                since_ms: since.0,
                has_position: notice.has_position,
                ..Default::default()
            };
            add.subscriptions.push(wire);
        }
        let mut request = tonic::Request::new(add);
        request.set_timeout(CALL_TIMEOUT);
        let response =
            admin.add_subscriptions(request).await.map(|response| response.into_inner().error);
        if !matches!(response, Ok(None)) {
            debug!(%host, ?response, "failed to share subscriptions; will retry");
            break;
        }
        taken.extend(chunk.iter().map(|(notice, _)| notice.clone()));
    }
    taken
}
