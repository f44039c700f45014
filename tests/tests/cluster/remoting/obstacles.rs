//! `consumerProgress` says what holds up the messages of a consumer group.

use std::fs;

use proto::remoting::Frame;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::scratch::Scratch;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually};

use super::messages::connect;
use super::{GROUP, TOPIC, commit, heartbeat, locks, open_served, pull, send, send_back, ticket};
use crate::delivery::admin;

const LOCK: i32 = 41;

async fn obstacles(cluster: &Cluster, group: &str) -> Vec<Value> {
    let progress = admin(cluster, &format!("consumerProgress -g {group}")).await;
    progress["obstacles"].as_array().expect("a list").clone()
}

pub(crate) async fn until_obstacle(cluster: &Cluster, group: &str, kind: &str) -> Value {
    eventually(kind, CATCH_UP + DRAIN, async || {
        let all = obstacles(cluster, group).await;
        let found = all.iter().find(|obstacle| obstacle["kind"] == kind);
        found.cloned().ok_or(format!("{all:?}"))
    })
    .await
}

/// A consumer group with two unconsumed messages, and no member yet.
async fn lagging(cluster: &Cluster) -> Connection {
    let mut connection = connect(cluster, 1).await;
    for _ in 0..2 {
        connection.ok(send(TOPIC, "body")).await;
    }
    connection.ok(commit(0)).await;
    connection
}

/// Runs the command that ends a remedy.
async fn apply_remedy(cluster: &Cluster, obstacle: &Value) {
    let remedy = obstacle["remedy"].as_str().expect("a text");
    let (_, command) = remedy.rsplit_once("mqadmin ").expect("a command");
    admin(cluster, command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_member_and_each_setting_that_stops_deliveries_are_named() {
    let cluster = Cluster::of(1).start().await;
    let mut consumer = lagging(&cluster).await;
    assert_eq!(until_obstacle(&cluster, GROUP, "no_member").await["topic"], TOPIC);
    consumer.ok(heartbeat("member")).await;
    assert_eq!(obstacles(&cluster, GROUP).await, [] as [Value; 0]);

    for (change, kind) in [
        (format!("updateSubGroup -g {GROUP} -s false"), "disabled"),
        (format!("updateTopicPerm -t {TOPIC} -p 2"), "topic_not_readable"),
    ] {
        admin(&cluster, &change).await;
        apply_remedy(&cluster, &until_obstacle(&cluster, GROUP, kind).await).await;
        assert_eq!(obstacles(&cluster, GROUP).await, [] as [Value; 0]);
    }

    admin(&cluster, &format!("updateQuota -g {GROUP} --messages 1")).await;
    // The third pull at the latest finds the bucket in debt, and is delayed or refused.
    for _ in 0..3 {
        consumer.call(pull(0)).await;
    }
    assert_eq!(until_obstacle(&cluster, GROUP, "quota").await["client"], "member");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_named_when_its_holder_has_left_or_has_let_it_lapse() {
    let clock = Scratch::new();
    let shift = clock.path().join("shift");
    fs::write(&shift, "0").unwrap();
    let cluster = Cluster::of(1).set("fault.time_shift", shift.to_str().unwrap()).start().await;
    let node = &cluster.nodes[0];

    let mut holder = lagging(&cluster).await;
    holder.ok(heartbeat("holder")).await;
    holder.ok(locks(LOCK, "holder")).await;
    let mut other = open_served(node.addresses.client).await;
    other.ok(heartbeat("other")).await;
    assert_eq!(obstacles(&cluster, GROUP).await, [] as [Value; 0]);

    holder.ok(Frame::new(35).with("consumerGroup", GROUP)).await;
    assert_eq!(until_obstacle(&cluster, GROUP, "lock_holder_gone").await["client"], "holder");

    holder.ok(heartbeat("holder")).await;
    fs::write(&shift, "61").unwrap();
    let pid = i32::try_from(node.process().pid().unwrap()).unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::USR1).unwrap();
    assert_eq!(until_obstacle(&cluster, GROUP, "lock_lapsed").await["client"], "holder");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_pulled_and_is_not_committed_is_named() {
    let cluster = Cluster::of(1).start().await;
    let mut consumer = lagging(&cluster).await;
    consumer.ok(heartbeat("member")).await;
    consumer.ok(pull(0)).await;
    consumer.ok(commit(1)).await;

    let stuck = until_obstacle(&cluster, GROUP, "stuck_message").await;
    assert_eq!((&stuck["offset"], &stuck["client"]), (&1.into(), &"member".into()));

    consumer.ok(commit(2)).await;
    assert_eq!(obstacles(&cluster, GROUP).await, [] as [Value; 0]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_that_waits_for_its_time_is_named_although_the_lag_is_0() {
    let cluster = Cluster::of(1).start().await;
    let mut consumer = connect(&cluster, 1).await;
    let sent = consumer.ok(send(TOPIC, "body")).await;
    consumer.ok(heartbeat("member")).await;
    consumer.ok(send_back(ticket(&sent)).with("delayLevel", 18)).await;
    consumer.ok(commit(1)).await;

    until_obstacle(&cluster, GROUP, "retrying").await;
    assert_eq!(admin(&cluster, &format!("consumerProgress -g {GROUP}")).await["lag"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_any_access_point_has_refused_is_named() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC}")).await;

    for (number, address) in secured.cluster.access_points().into_iter().enumerate() {
        let user = format!("user-{number}");
        let group = format!("group-{number}");
        secured.user(&user, &[&format!("Group:{group}")]).await;
        let mut consumer = Connection::open(address).await.signing(&user, &secret_key(&user));

        let command = format!("consumerProgress -g {group}");
        let reason = format!("{user}@127.0.0.1 is refused, because it needs Sub on Topic:{TOPIC}");
        eventually("the refusal is shown", DRAIN, async || {
            assert_ne!(consumer.call(pull(0).with("consumerGroup", &group)).await.code, 0);
            let (_, output) = secured.try_admin(address, &command).await;
            output.contains(&reason).then_some(()).ok_or(output)
        })
        .await;
    }
    secured.cluster.finish().await;
}
