//! After a restore, begins the new history, gives the other broker groups the topics whose deletion
//! it undid, and takes their quotas. `node/catch_up` takes their topics and consumer groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::future::join_all;
use gateway_core::{AdminFanout, Directory, RemoteDirectory};
use proto::ErrorChain;
use proto::admin::admin_server::Admin;
use proto::admin::{
    self, ListQueueConfigsRequest, ListTopicsRequest, TopicInfo, UpdateTopicRequest,
};
use proto::clock::wall_now;
use proto::operator::{OperatorSecret, TOKEN_HEADER};
use proto::{Timestamp, Topic, queues};
use tonic::Request;
use tracing::{debug, info, warn};

use crate::machine::{Command, Mark};
use crate::operations::Broker;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
const PARALLEL_UPDATES: usize = 8;
/// After this time, a disagreement more likely comes from a command that failed halfway.
const PERIOD: Duration = Duration::from_hours(24);

/// Calls the leaders of all broker groups as an operator.
pub(crate) struct Operator {
    pub(crate) admin: AdminFanout,
    /// The content of `admin.secret_file`.
    pub(crate) secret: Option<OperatorSecret>,
}

impl Operator {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(Ok(token)) = self.secret.as_ref().map(|secret| secret.token(wall_now()).parse())
        {
            request.metadata_mut().insert(TOKEN_HEADER, token);
        }
        request
    }

    async fn update(&self, update: &UpdateTopicRequest) -> Result<()> {
        check(self.admin.update_topic(self.request(update.clone())).await?.into_inner().error)?;
        info!(topic = update.topic, "restored topic created on its other broker groups");
        Ok(())
    }
}

/// Runs until dropped, and works while this node leads.
pub(crate) async fn run(broker: Arc<Broker>, directory: Arc<RemoteDirectory>, operator: Operator) {
    let mut agreed = Vec::new();
    let mut suspected = Vec::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let history =
            broker.view().read(|state| state.queues.history().map(|history| history.began));
        let Some(began) = history.filter(|_| broker.replica.leading().is_ok()) else { continue };
        let Some(began) = began else {
            let begun = broker
                .replica
                .propose(&Command::Mark(Mark), Instant::now() + PROPOSAL_TIMEOUT)
                .await;
            debug!(?begun, "proposed the first command after the restore");
            continue;
        };
        let groups = directory.groups().into_iter().filter_map(|name| directory.group(&name));
        let groups: Vec<_> = groups.map(|group| group.group_id.clone()).collect();
        if groups.len() < 2 || groups == agreed || broker.view().now() > began.plus(PERIOD) {
            continue;
        }
        match reconcile(&broker, &operator, began, &mut suspected).await {
            Ok(()) if suspected.is_empty() => agreed = groups,
            Ok(()) => {}
            Err(error) => {
                warn!(error = %ErrorChain(&*error), "failed to update the restored topics from the other broker groups; will retry");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

fn check(error: Option<admin::Error>) -> Result<()> {
    error.map_or(Ok(()), |error| Err(anyhow!(error.message)))
}

/// Repairs the topics that the last round found too: the others may be in the middle of a change.
async fn reconcile(
    broker: &Broker,
    operator: &Operator,
    began: Timestamp,
    suspected: &mut Vec<UpdateTopicRequest>,
) -> Result<()> {
    let admin = &operator.admin;
    let topics = admin.list_topics(operator.request(ListTopicsRequest {})).await?.into_inner();
    let request = operator.request(ListQueueConfigsRequest::default());
    let configs = admin.list_queue_configs(request).await?.into_inner();
    // A broker group that is not listed may be unreachable.
    let mut result = check(topics.error).and(check(configs.error));
    let versions = configs
        .queues
        .iter()
        .map(|queues| ((&*queues.topic, &*queues.broker_name), queues.version));
    let versions = versions.collect();
    let old = topics.topics.iter().filter(|topic| result.is_ok() && topic.version < began.0);
    let due = old.filter_map(|topic| undelete(topic, broker.name().as_str(), &versions));
    let before = std::mem::replace(suspected, due.collect());
    let confirmed: Vec<_> = suspected.iter().filter(|update| before.contains(update)).collect();
    for updates in confirmed.chunks(PARALLEL_UPDATES) {
        let updates: Vec<_> = updates.iter().map(|update| operator.update(update)).collect();
        result = join_all(updates).await.into_iter().fold(result, Result::and);
    }
    result.and(check(admin.copy_settings_to(operator.request(broker.name().clone())).await.err()))
}

/// The update that gives a topic of this broker group to the hosts that lack it.
fn undelete(
    newest: &TopicInfo,
    own: &str,
    versions: &BTreeMap<(&str, &str), u64>,
) -> Option<UpdateTopicRequest> {
    let name = &newest.config.as_ref()?.topic;
    // Each broker group creates these by itself.
    name.parse::<Topic>().ok().filter(|topic| !queues::is_internal(topic))?;
    let current = |host: &str| versions.get(&(name.as_str(), host)).copied();
    let is_missing = newest.placement.iter().any(|host| current(&host.broker_name).is_none());
    let update = UpdateTopicRequest {
        topic: name.clone(),
        broker_names: vec![own.to_owned()],
        ..Default::default()
    };
    (is_missing && current(own) == Some(newest.version)).then_some(update)
}
