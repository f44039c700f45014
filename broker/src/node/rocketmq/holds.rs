//! Releases the reads that a move of an ordered topic holds, once no command renews the hold.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, future::join_all, stream};
use proto::admin::topic_move::Stage;
use proto::admin::{MoveSource, TopicMove, TopicOptions};
use proto::remoting::Frame;
use proto::remoting::client::{Connection, Error};
use proto::remoting::routes::{ClusterInfo, READ, TEMPLATE_TOPIC};
use proto::{Credentials, Topic};
use serde_json::Value;
use tracing::warn;

use crate::machine::{QueueCounts, State, TopicConfig};
use crate::operations::{Broker, TopicSpec};
use crate::replica::View;

const UPDATE_AND_CREATE_TOPIC: i32 = 17;
const GET_ALL_TOPIC_CONFIG: i32 = 21;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const CONCURRENT_RELEASES: usize = 16;

#[derive(Clone, PartialEq)]
struct Hold {
    record: TopicMove,
    config: TopicConfig,
    counts: QueueCounts,
}

fn hold_of(state: &State, topic: &Topic) -> Option<Hold> {
    let record = state.catalog.options_of_topic(topic)?.migration.as_ref()?;
    if !record.is_in_hold_stage() || record.hold_timeout_seconds == 0 || record.hold_expired {
        return None;
    }

    let topic = state.topic(topic)?;
    let config = topic.config().clone();
    Some(Hold { record: record.clone(), config, counts: topic.queue_config().counts })
}

fn holds(view: &View) -> BTreeMap<Topic, Hold> {
    let hold = |topic: Topic| view.read(|state| hold_of(state, &topic)).map(|hold| (topic, hold));
    view.topic_names().into_iter().filter_map(hold).collect()
}

/// Runs until dropped. Followers time the holds too, so that an election does not prolong them.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut renewed = BTreeMap::<Topic, (TopicMove, Instant)>::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let holds = holds(broker.view());
        let mut releases = Vec::new();
        renewed.retain(|topic, (record, _)| {
            holds.get(topic).is_some_and(|hold| hold.record == *record)
        });
        for (topic, hold) in holds {
            let (record, since) = renewed
                .entry(topic.clone())
                .or_insert_with(|| (hold.record.clone(), Instant::now()));
            let timeout = Duration::from_secs(record.hold_timeout_seconds.into());
            if since.elapsed() >= timeout && broker.replica.leading().is_ok() {
                releases.push(Box::pin(expire(Arc::clone(&broker), topic, hold)));
            }
        }
        stream::iter(releases).buffer_unordered(CONCURRENT_RELEASES).collect::<()>().await;
    }
}

async fn expire(broker: Arc<Broker>, topic: Topic, hold: Hold) {
    if let Err(error) = release(&broker, &topic, hold).await {
        let error = format!("{error:#}");
        warn!(%topic, error, "failed to release the reads that moveTopic holds; retrying");
    }
}

async fn release(broker: &Broker, topic: &Topic, hold: Hold) -> Result<()> {
    // A deposed leader may have missed a renewal.
    broker.replica.catch_up(Instant::now() + QUORUM_TIMEOUT).await?;
    if broker.view().read(|state| hold_of(state, topic)).as_ref() != Some(&hold) {
        return Ok(());
    }
    let Hold { mut record, config, mut counts } = hold;
    if record.stage() >= Stage::RollingBack {
        let mut calls = Vec::new();
        for source in &record.sources {
            calls.push(allow_reads(broker, topic, source));
        }
        join_all(calls).await.into_iter().collect::<Result<()>>()?;
    } else {
        counts.read = counts.read.max(counts.write);
    }
    record.hold_expired = true;
    record.set_stage(match record.stage() {
        Stage::SwitchedHeld => Stage::Switched,
        Stage::RolledBackHeld => Stage::RolledBack,
        // The routes may be half changed, which the next command completes.
        stage => stage,
    });
    let options = TopicOptions { migration: Some(record), ..Default::default() };
    let TopicConfig { queues, permission, accepts, placement, version } = config;
    // With the next version, this is refused if a renewal comes first.
    let version = version.saturating_add(1);
    let spec = TopicSpec { topic: topic.clone(), queues, permission, accepts, version, placement };
    broker.catalog.put_queues(spec, counts, options, Instant::now() + QUORUM_TIMEOUT).await?;
    warn!(%topic, "no moveTopic renewed its hold; reads are released, and a lagging consumer may get messages out of order");
    Ok(())
}

/// Gives the topic its read permission back on one RocketMQ broker.
async fn allow_reads(broker: &Broker, topic: &Topic, source: &MoveSource) -> Result<()> {
    let name = &source.broker_name;
    let address = master(broker, name).await.with_context(|| format!("{name} has no master"))?;
    let credentials = credentials(broker)?;
    let signed = |request: Frame| match &credentials {
        Some(credentials) => credentials.sign_frame(request),
        None => request,
    };
    let update = async {
        let mut connection = Connection::open(&address).await?;
        let topics: Value = connection.query(signed(Frame::new(GET_ALL_TOPIC_CONFIG))).await?;
        let config = &topics["topicConfigTable"][topic.as_str()];
        let Some(perm) = config["perm"].as_u64() else { return Ok::<_, Error>(()) };
        let mut request = Frame::new(UPDATE_AND_CREATE_TOPIC)
            .with("topic", topic.as_str())
            .with("defaultTopic", TEMPLATE_TOPIC)
            .with("perm", perm | u64::from(source.perm & READ));
        for key in ["readQueueNums", "writeQueueNums", "topicFilterType", "topicSysFlag", "order"] {
            request = request.with(key, config[key].to_string().trim_matches('"'));
        }
        connection.call(signed(request)).await.map(drop)
    };
    update.await.with_context(|| format!("update {name} (with ACLs, this needs rocketmq.user)"))
}

async fn master(broker: &Broker, name: &str) -> Option<String> {
    let name_servers = &broker.replica.effective_config().config.rocketmq.namesrv;
    for name_server in name_servers {
        if let Ok(mut connection) = Connection::open(name_server).await
            && let Ok(info) = connection.query::<ClusterInfo>(ClusterInfo::request()).await
            && let Some(address) = info.address(name, 0)
        {
            return Some(address.to_owned());
        }
    }
    None
}

fn credentials(broker: &Broker) -> Result<Option<Credentials>> {
    let user = &broker.replica.effective_config().config.rocketmq.user;
    if user.is_empty() {
        return Ok(None);
    }
    let secret =
        broker.view().read(|state| state.users().get(user)?.account.as_ref()?.secret.clone());
    let secret = secret.with_context(|| format!("rocketmq.user: there is no user {user}"))?;
    Ok(Some(Credentials::new(user, secret.key)))
}
