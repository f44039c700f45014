//! Creates a run's topics and consumer groups before its clock starts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use proto::admin;
use proto::v2;

use super::shape::Topic;
use crate::client::lite;
use crate::db::Cluster;
use crate::history::Group;

/// How long the cluster may take to take a setting, and everybody to know it.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long one answer may take.
const ANSWER: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// Asks until it works.
async fn insist<T, F: Future<Output = Result<T>>>(what: &str, ask: impl Fn() -> F) -> Result<T> {
    let since = Instant::now();
    loop {
        let asked = tokio::time::timeout(ANSWER, ask()).await;
        match asked.unwrap_or_else(|late| Err(late.into())) {
            Ok(done) => return Ok(done),
            Err(error) if PATIENCE < since.elapsed() => {
                return Err(error).with_context(|| format!("{what}, within {PATIENCE:?}"));
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

fn refused(error: Option<admin::Error>) -> Result<()> {
    match error {
        None => Ok(()),
        Some(error) => bail!("{}", error.message),
    }
}

/// Makes the topics, and waits until everybody has a route for each.
pub(super) async fn topics(cluster: &Cluster, topics: &[Topic]) -> Result<()> {
    let points = cluster.points("setup");
    for topic in topics {
        let config = admin::TopicConfig {
            topic: topic.name.clone(),
            queues: topic.queues,
            permission: v2::Permission::ReadWrite.into(),
            accepts: vec![topic.accepts.into()],
        };
        let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
        insist(&format!("topic {}", topic.name), async || {
            let answer = points[0].1.signed_admin().put_topic(request.clone()).await?.into_inner();
            refused(answer.error)
        })
        .await?;
    }
    for topic in topics {
        for (name, rpc) in &points {
            insist(&format!("a route of {} at {name}", topic.name), async || {
                rpc.query_route(&topic.name).await.map(drop).context("no route")
            })
            .await?;
        }
    }
    Ok(())
}

/// Makes the consumer groups.
pub(super) async fn groups(cluster: &Cluster, groups: &[Group]) -> Result<()> {
    let points = cluster.points("setup");
    for group in groups {
        let config = admin::GroupConfig {
            group: group.name.clone(),
            fifo: group.fifo,
            max_attempts: group.max_attempts.unwrap_or(1_000),
            ..Default::default()
        };
        let request = admin::PutGroupRequest { config: Some(config) };
        insist(&format!("group {}", group.name), async || {
            let answer = points[0].1.signed_admin().put_group(request.clone()).await?.into_inner();
            refused(answer.error)
        })
        .await?;
        if group.name.starts_with(lite::LITE) {
            let attributes = Some(admin::Attributes {
                kind: admin::LimitedKind::Group.into(),
                name: group.name.clone(),
                values: [("lite.bind.topic".to_owned(), format!("{}-0", lite::LITE))].into(),
                version: 0,
            });
            let request = admin::PutAttributesRequest { attributes };
            insist(&format!("the attributes of group {}", group.name), async || {
                refused(
                    points[0]
                        .1
                        .signed_admin()
                        .put_attributes(request.clone())
                        .await?
                        .into_inner()
                        .error,
                )
            })
            .await?;
        }
    }
    Ok(())
}
