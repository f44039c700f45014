//! A quota delays a burst, and that of a user covers all its clients.

use std::time::{Duration, Instant};

use serde_json::Value;
use tests::classic::Connection;
use tests::node::Node;
use tests::security::{Secured, secret_key};
use tests::{Cluster, http, mqadmin};

use super::messages::{connect, records};
use super::sends::{offset, pipeline};
use super::{TOPIC, heartbeat, pull, send, until_served};
use crate::delivery::admin;

const SYSTEM_BUSY: i32 = 2;

/// The sum of a metric's series that have these labels.
pub(super) async fn labelled(node: &Node, name: &str, labels: &str) -> f64 {
    let metrics = http::get_async(node.addresses.metrics, "/metrics").await.expect("the metrics");
    let samples = http::samples(&metrics);

    let found = samples.filter(|(series, _)| series.starts_with(name) && series.contains(labels));
    found.map(|(_, value)| value).sum()
}

async fn connect_as(secured: &Secured, user: &str) -> Connection {
    let connection = Connection::open(secured.cluster.nameservers[0].address).await;
    let mut connection = connection.signing(user, &secret_key(user));
    until_served(&mut connection).await;
    connection
}

/// The users `data` and `shop`, who may both use the topic.
async fn secured() -> Secured {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    for user in ["data", "shop"] {
        secured.user(user, &["Topic:orders", "Group:billing"]).await;
    }
    secured
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_ten_times_the_quota_is_delayed_and_stored_in_order() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateQuota -t {TOPIC} --messages 50")).await;

    let began = Instant::now();
    let responses = pipeline(&mut producer, vec![send(TOPIC, "row"); 500]).await;
    assert!(began.elapsed() >= Duration::from_millis(500), "the burst was not delayed");

    assert_eq!(Vec::from_iter(responses.iter().map(offset)), Vec::from_iter((0..500).map(Some)));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_of_a_user_covers_its_clients_and_no_others() {
    let secured = secured().await;
    secured.admin("updateQuota -u data --bytes 10").await;
    let body = "x".repeat(1000);

    // None of them has sent a heartbeat, so the broker knows no client id.
    connect_as(&secured, "data").await.ok(send(TOPIC, &body)).await;
    let mut restarted = connect_as(&secured, "data").await;
    // The debt of its sends does not hold up its deliveries, which have their own.
    assert_eq!(records(restarted.ok(pull(0)).await.body).len(), 1);
    for request in [send(TOPIC, "x"), pull(0)] {
        let refused = restarted.call(request).await;
        assert!(refused.code == SYSTEM_BUSY && refused.remark.contains("user data"), "{refused:?}");
    }

    let mut other = connect_as(&secured, "shop").await;
    other.ok(send(TOPIC, "abc")).await;
    assert_eq!(records(other.ok(pull(0)).await.body).len(), 2);

    for (direction, user, bytes) in
        [("sent", "data", 1000.0), ("sent", "shop", 3.0), ("delivered", "shop", 1003.0)]
    {
        let name = format!("raftmq_user_{direction}_bytes_total");
        let counted = labelled(&secured.cluster.nodes[0], &name, &format!("user=\"{user}\"")).await;
        assert!((counted - bytes).abs() < 0.5, "{name} of {user}: {counted}");
    }

    secured.admin("updateQuota -u data").await;
    restarted.ok(send(TOPIC, "x")).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_client_has_its_user_and_its_id_takes_a_quota() {
    let secured = secured().await;
    let mut client = connect_as(&secured, "data").await;
    client.ok(heartbeat("worker")).await;

    let listed: Value =
        serde_json::from_str(&secured.admin("consumerConnection --json").await).unwrap();
    let listed = &listed["connections"][0];
    assert_eq!((&listed["client_id"], &listed["user"]), (&"worker".into(), &"data".into()));

    secured.admin("updateQuota -i worker --bytes 10").await;
    client.ok(send(TOPIC, &"x".repeat(1000))).await;
    assert_eq!(client.call(send(TOPIC, "x")).await.code, SYSTEM_BUSY);

    // Another tenant's client of the same id has a bucket of its own.
    let mut namesake = connect_as(&secured, "shop").await;
    namesake.ok(heartbeat("worker")).await;
    namesake.ok(send(TOPIC, "x")).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_that_would_limit_nothing_is_refused() {
    let secured = secured().await;
    let through = secured.cluster.nameservers[0].address;
    for (target, reason) in [("-i data:*", "quota of its user"), ("-u dtaa", "does not exist")] {
        let (code, output) =
            secured.try_admin(through, &format!("updateQuota {target} --messages 5")).await;
        assert!(code != 0 && output.contains(reason), "{output}");
    }
    secured.cluster.finish().await;

    let open = Cluster::of(1).start().await;
    let through = open.nameservers[0].address.to_string();
    let (code, output) =
        mqadmin::run(&open, &through, "updateQuota -u data --messages 5", mqadmin::TIMEOUT).await;
    assert!(code != 0 && output.contains("auth.mode = enforce"), "{output}");
    open.finish().await;
}
