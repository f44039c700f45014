//! Lite topics and tiered topics keep their unread messages too.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raftmq_client::LiteOffset;
use tests::cluster::CATCH_UP;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use super::steps::{assert_names, until_empty, until_held, until_refusal_is};
use super::traffic::Traffic;
use crate::delivery::admin;
use crate::lite::{chat, consume, lite_consumer, send};

async fn until_lite_topics(cluster: &Cluster, expected: &[&str]) {
    eventually(&format!("the lite topics are {expected:?}"), CATCH_UP, async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let listed = admin(cluster, "listLiteTopics -p chat").await;
        let topics = listed["lite_topics"].as_array().into_iter().flatten();
        let names: Vec<_> = topics.filter_map(|topic| topic["name"].as_str()).collect();
        if names == expected { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_lite_topic_stays_until_its_subscriber_has_read_it() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let producer = chat(&cluster, "", "").await;
    let (consumer, lite) = lite_consumer(&cluster).await;
    for name in ["begun", "untouched"] {
        lite.subscribe(name, LiteOffset::Committed).await.expect("subscribed");
    }
    send(&producer, "begun", &["read"]).await;
    assert_eq!(consume(&consumer, 1).await, ["read"]);
    send(&producer, "begun", &["b1", "b2"]).await;
    send(&producer, "untouched", &["u1"]).await;
    send(&producer, "unsubscribed", &["nobody's"]).await;

    admin(&cluster, "updateTopic -t chat -a +lite.topic.expiration=1s --retentionMs 1").await;
    until_held(&cluster, "chat", &[("gateway", 3)]).await;
    until_lite_topics(&cluster, &["begun", "untouched"]).await;

    let mut bodies = consume(&consumer, 3).await;
    bodies.sort();
    assert_eq!(bodies, ["b1", "b2", "u1"]);
    until_lite_topics(&cluster, &[]).await;
    cluster.finish().await;
}

fn objects_in(directory: &Path) -> usize {
    let paths = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    let count = |path: PathBuf| {
        objects_in(&path) + usize::from(path.extension().is_some_and(|ending| ending == "tier"))
    };
    paths.map(count).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn offloaded_messages_stay_past_their_time_and_at_a_size_limit() {
    let store = Scratch::new();
    let cluster = Cluster::of(1)
        .set("tier.url", &format!("file://{}", store.path().display()))
        .set("tier.local_time", "1s")
        .set("backup.keep", "1s")
        .set("log.retention_grace", "0s")
        .start()
        .await;
    let orders = Traffic::new(&cluster, "orders", 1024).await;
    orders.register("billing").await;
    orders.send(100).await;
    eventually("all is offloaded", CATCH_UP, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let request = proto::admin::TierStatusRequest {
            broker_name: "broker-a".into(),
            ..Default::default()
        };
        let status = cluster.nodes[0].rpc().admin().tier_status(request).await;
        let topics = status.map_err(|error| error.to_string())?.into_inner().topics;
        let is_done = topics.iter().any(|it| it.topic == "orders" && it.offloaded_messages == 100);
        if is_done { Ok(()) } else { Err(format!("{topics:?}")) }
    })
    .await;

    admin(&cluster, "updateTopic -t orders --retentionMs 2s --retentionBytes 50KiB").await;
    until_held(&cluster, "orders", &[("billing", 100)]).await;
    until_refusal_is(&cluster, "orders", true).await;
    assert_names(&orders.refusal().await.expect("a refusal"), &["orders", "billing", "50 KiB"]);
    assert!(objects_in(store.path()) > 0);

    orders.consume("billing").await;
    until_empty(&cluster, "orders").await;
    eventually("the objects are deleted", CATCH_UP, async || match objects_in(store.path()) {
        0 => Ok(()),
        count => Err(format!("{count} objects")),
    })
    .await;
    orders.send(1).await;
    cluster.finish().await;
}
