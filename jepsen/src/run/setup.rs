//! Creates a run's topics and consumer groups before its clock starts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use proto::admin;
use proto::v2;

use super::workloads::Topic;
use crate::client::lite;
use crate::db::Cluster;
use crate::history::Group;

/// Timeout for a setting to be applied and to reach all nodes.
const TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Retries `request` until it succeeds or [`TIMEOUT`] passes.
async fn retry<T, F: Future<Output = Result<T>>>(name: &str, request: impl Fn() -> F) -> Result<T> {
    let since = Instant::now();
    loop {
        let result = tokio::time::timeout(REQUEST_TIMEOUT, request()).await;
        match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(done) => return Ok(done),
            Err(error) if TIMEOUT < since.elapsed() => {
                return Err(error)
                    .with_context(|| format!("failed to set up {name} within {TIMEOUT:?}"));
            }
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

fn into_result(error: Option<admin::Error>) -> Result<()> {
    match error {
        None => Ok(()),
        Some(error) => bail!("{}", error.message),
    }
}

/// Creates the topics, and waits until every access point has their routes.
pub(super) async fn topics(cluster: &Cluster, topics: &[Topic]) -> Result<()> {
    let points = cluster.points("setup");
    let client = || points[0].1.signed_admin();
    for topic in topics {
        let config = admin::TopicConfig {
            topic: topic.name.clone(),
            queues: topic.queues,
            permission: v2::Permission::ReadWrite.into(),
            accepts: vec![topic.accepts.into()],
        };
        let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
        retry(&format!("topic {}", topic.name), async || {
            into_result(client().put_topic(request.clone()).await?.into_inner().error)
        })
        .await?;
    }
    for topic in topics {
        for (name, rpc) in &points {
            retry(&format!("the route of {} at {name}", topic.name), async || {
                rpc.query_route(&topic.name).await.map(drop).context("no route")
            })
            .await?;
        }
    }
    Ok(())
}

pub(super) async fn groups(cluster: &Cluster, groups: &[Group]) -> Result<()> {
    let points = cluster.points("setup");
    let client = || points[0].1.signed_admin();
    for group in groups {
        let mut change = admin::GroupSpec {
            group: group.name.clone(),
            fifo: Some(group.fifo),
            max_attempts: Some(group.max_attempts.unwrap_or(1_000)),
            ..Default::default()
        };
        if group.name.starts_with(lite::LITE) {
            change.attributes.insert("lite.bind.topic".to_owned(), format!("{}-0", lite::LITE));
        }

        let request = admin::AlterSpecRequest::from(change);
        retry(&format!("group {}", group.name), async || {
            into_result(client().alter_spec(request.clone()).await?.into_inner().error)
        })
        .await?;
    }
    Ok(())
}
