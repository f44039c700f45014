//! After a restore, brings the topics and settings that this broker group shares with others back
//! into agreement.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::future::join_all;
use gateway::{AdminFanout, Directory, RemoteDirectory};
use proto::admin::admin_server::Admin;
use proto::admin::{
    self, ListQueueConfigsRequest, ListTopicsRequest, QueueConfig, TopicInfo, TopicOptions,
    UpdateTopicRequest,
};
use proto::clock::wall_now;
use proto::operator::{OperatorSecret, TOKEN_HEADER};
use proto::{Timestamp, Topic, queues};
use tonic::Request;
use tracing::{debug, info, warn};

use crate::machine::{Command, Mark, Retention, SettingKey, SettingKind};
use crate::operations::{Broker, retention_time};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
const PARALLEL_UPDATES: usize = 8;
/// After this time, a disagreement more likely comes from a command that failed halfway.
const PERIOD: Duration = Duration::from_hours(24);

/// Calls the leaders of all broker groups as an operator.
pub(crate) struct Operator {
    pub(crate) admin: AdminFanout<Arc<RemoteDirectory>>,
    /// The content of `admin.secret_file`.
    pub(crate) secret: Option<OperatorSecret>,
}

impl Operator {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(Ok(token)) = self.secret.as_ref().map(|it| it.token(wall_now()).parse()) {
            request.metadata_mut().insert(TOKEN_HEADER, token);
        }
        request
    }

    async fn update(&self, update: &UpdateTopicRequest) -> Result<()> {
        check(self.admin.update_topic(self.request(update.clone())).await?.into_inner().error)?;
        info!(topic = update.topic, "restored topic updated from the other broker groups");
        Ok(())
    }
}

/// Runs until dropped, and works while this node leads.
pub(crate) async fn run(broker: Arc<Broker>, directory: Arc<RemoteDirectory>, operator: Operator) {
    let (mut agreed, mut suspected) = (Vec::new(), Vec::new());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let history = broker.view().read(|state| state.queues.history().map(|it| it.began));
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
                warn!(%error, "failed to update the restored topics from the other broker groups; will retry");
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
    let mut result = check(topics.error).and(check(configs.error));
    let by_host = configs.queues.iter().map(|it| ((&*it.topic, &*it.broker_name), it)).collect();
    let old = topics.topics.iter().filter(|topic| topic.version < began.0);
    let due = old.filter_map(|it| repair(it, broker.name().as_str(), &by_host, result.is_ok()));
    let before = std::mem::replace(suspected, due.collect());
    let confirmed: Vec<_> = suspected.iter().filter(|update| before.contains(update)).collect();
    for updates in confirmed.chunks(PARALLEL_UPDATES) {
        let updates: Vec<_> = updates.iter().map(|update| operator.update(update)).collect();
        result = join_all(updates).await.into_iter().fold(result, Result::and);
    }
    for topic in &topics.topics {
        result = result.and(adopt_retention(broker, topic).await);
    }
    result.and(check(admin.copy_settings_to(operator.request(broker.name().clone())).await.err()))
}

/// Takes a newer retention, unless it is shorter: that may be the mistake that the restore undoes.
async fn adopt_retention(broker: &Broker, newest: &TopicInfo) -> Result<()> {
    let name = newest.config.as_ref().map(|config| config.topic.clone()).unwrap_or_default();
    let (topic, view, version) = (name.parse()?, broker.view(), newest.retention_version);
    let key = SettingKey { kind: SettingKind::Retention, name };
    if version <= view.setting_version(&key) || view.topic(&topic).is_none() {
        return Ok(());
    }
    let own = view.retention(&topic);
    let theirs = Retention { ms: newest.retention_ms, bytes: newest.retention_bytes };
    let time =
        |ms| retention_time(&broker.replica.tunables().retention, &topic, ms).unwrap_or(u64::MAX);
    let size = |bytes| if bytes == 0 { u64::MAX } else { bytes };
    if time(theirs.ms) < time(own.ms) || size(theirs.bytes) < size(own.bytes) {
        warn!(%topic, "other broker groups have a shorter retention; set the right one with mqadmin updateTopic");
        return Ok(());
    }
    Ok(broker
        .catalog
        .put_retention(topic, theirs, version, Instant::now() + PROPOSAL_TIMEOUT)
        .await?)
}

/// The update that gives every host the newest version of a topic, unless they have it. A host
/// that is not listed may be unreachable, unless `is_complete`.
fn repair(
    newest: &TopicInfo,
    own: &str,
    configs: &BTreeMap<(&str, &str), &QueueConfig>,
    is_complete: bool,
) -> Option<UpdateTopicRequest> {
    let config = newest.config.as_ref()?;
    // Each broker group creates these by itself.
    config.topic.parse::<Topic>().ok().filter(|topic| !queues::is_internal(topic))?;
    let placed = newest.placement.iter().find(|host| host.broker_name == own)?;
    let current = |host: &str| configs.get(&(&*config.topic, host)).map(|it| it.version);
    let mut update = UpdateTopicRequest::default();
    (update.topic, update.broker_names) = (config.topic.clone(), vec![own.to_owned()]);
    if current(own) < Some(newest.version) {
        (update.write_queues, update.permission) = (Some(placed.queues), Some(config.permission));
        let mut hosts = newest
            .placement
            .iter()
            .filter_map(|it| configs.get(&(&*config.topic, &*it.broker_name)));
        if let Some(host) = hosts.find(|it| it.version == newest.version) {
            let local_time_ms = host.options.as_ref().map_or(0, TopicOptions::local_time_ms);
            update.options.get_or_insert_default().local_time_ms = Some(local_time_ms);
        }
        return Some(update);
    }
    let is_missing = newest.placement.iter().any(|host| current(&host.broker_name).is_none());
    (is_complete && is_missing).then_some(update)
}
