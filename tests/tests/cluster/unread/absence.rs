//! Consumers that are away for longer than every default retention time.

use std::time::Duration;

use proto::remoting::Frame;
use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::consumer::{BATCH, Delivery, INVISIBLE};
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually};

use super::steps::{
    configure, run_confirmed, stored, until_empty, until_held, until_parked, until_stored,
};
use super::traffic::{Traffic, commit};
use crate::delivery::admin;
use crate::remoting::pop::pop;
use crate::remoting::{push_heartbeat, send_back};

const DAY: i64 = 24 * 60 * 60;
const BODY: usize = 64;

/// Sends ten messages, and makes them dead letters of the consumer group that is named as the topic.
async fn dead_letters<'a>(cluster: &'a Cluster, name: &'a str) -> Traffic<'a> {
    let traffic = Traffic::new(cluster, name, BODY).await;
    traffic.send(10).await;

    let rpc = cluster.nameservers[0].rpc();
    for delivery in traffic.receive(name, name).await {
        rpc.give_up(name, name, delivery.entry()).await.expect("a dead letter");
    }
    traffic
}

/// Sends ten messages, which the classic consumer group `retrying` fails.
async fn retries(cluster: &Cluster) -> Traffic<'_> {
    let traffic = Traffic::new(cluster, "failed", BODY).await;
    traffic.send(10).await;

    let mut connection = traffic.connect().await;
    for record in traffic.pull("retrying", "failed").await {
        let request = send_back(record.ticket).with("originMsgId", &record.properties["UNIQ_KEY"]);
        connection.ok(request.with("group", "retrying").with("delayLevel", 1)).await;
    }
    connection.ok(commit("retrying", "failed", 10)).await;

    until_stored(cluster, "%RETRY%retrying", |count| count == 10).await;
    traffic
}

/// Sends 100 messages to `orders`, and reads them in every way that holds nothing.
async fn without_waiters(cluster: &Cluster) {
    let traffic = Traffic::new(cluster, "orders", BODY).await;
    traffic.send(100).await;

    let mut connection = traffic.connect().await;
    connection.ok(push_heartbeat("everywhere", "broadcasting", "BROADCASTING")).await;
    traffic.pull("broadcasting", "orders").await;
    traffic.pull("looking", "orders").await;

    let rpc = cluster.nameservers[0].rpc();
    let queue = rpc.query_route("orders").await.expect("a route").remove(0);
    let (pulled, _) = rpc.pull("looking-grpc", &queue, 0, Duration::ZERO).await.expect("a pull");
    assert!(!pulled.is_empty());

    connection.ok(commit("deleted", "orders", 1)).await;
    connection.ok(Frame::new(207).with("groupName", "deleted").with("cleanOffset", false)).await;
}

/// One topic for each way to take a position, each with 100 messages that were sent afterwards.
/// The consumer groups are named as the topics.
async fn with_waiters(cluster: &Cluster) -> [Traffic<'_>; 4] {
    let committed = Traffic::new(cluster, "committed", BODY).await;
    committed.register("committed").await;

    let polled = Traffic::new(cluster, "polled", BODY).await;
    let received = polled.consumer("polled").receive(BATCH, INVISIBLE, Duration::ZERO).await;
    assert!(received.expect("an empty poll").is_empty());

    let classic = Traffic::new(cluster, "classic", BODY).await;
    let mut connection = classic.connect().await;
    connection.ok(commit("classic", "classic", 0)).await;

    let popped = Traffic::new(cluster, "popped", BODY).await;
    let request = pop().with("consumerGroup", "popped").with("topic", "popped");
    assert!(popped.connect().await.call(request).await.body.is_empty());

    let all = [committed, polled, classic, popped];
    for traffic in &all {
        traffic.send(100).await;
    }
    all
}

async fn acknowledge(cluster: &Cluster, group: &str, topic: &str, deliveries: &[Delivery]) {
    cluster.consumer(group, topic).ack(deliveries).await.expect("they are acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_unread_is_there_after_eight_days_and_expires_once_it_is_consumed() {
    // Only the parking is hastened. The retention times are the defaults.
    let plan = Cluster::of(3).set("transaction.timeout", "1s").set("transaction.max_age", "1s");
    let cluster = plan.lay_out().await;
    let clocks: Vec<_> = cluster.nodes.iter().map(|node| WallClock::of(node)).collect();
    cluster.heal();

    cluster.topic_of("payments", 1, MessageType::Transaction).await;
    let payments = Traffic::of_existing(&cluster, "payments", BODY);
    payments.send_halves(10).await;
    let awaited = with_waiters(&cluster).await;
    without_waiters(&cluster).await;
    let retried = retries(&cluster).await;
    let redriven = dead_letters(&cluster, "redriven").await;
    let inspected = dead_letters(&cluster, "inspected").await;
    dead_letters(&cluster, "discarded").await;
    until_parked(&cluster, 10).await;

    cluster.groups[0].kill();
    clocks.iter().for_each(|clock| clock.set_offset(8 * DAY));
    cluster.heal();

    // Each of two leaders deletes what nobody waits for, and keeps the rest.
    let keeps_unread = async || {
        for topic in ["orders", "failed", "redriven"] {
            until_empty(&cluster, topic).await;
        }
        for traffic in &awaited {
            until_held(&cluster, traffic.topic, &[(traffic.topic, 100)]).await;
        }
        until_held(&cluster, "%RETRY%retrying", &[("retrying", 10)]).await;
        for group in ["redriven", "inspected", "discarded"] {
            until_held(&cluster, &format!("%DLQ%{group}"), &[(group, 10)]).await;
        }
    };
    keeps_unread().await;
    let (leader, status) = cluster.leader().await;
    leader.says(0, "unread messages are kept past their retention time").await;
    leader.kill();
    cluster.leader_after(status.term).await;
    leader.start();
    keeps_unread().await;

    let [committed, polled, classic, popped] = &awaited;
    for traffic in [committed, polled, popped] {
        traffic.consume(traffic.topic).await;
    }
    classic.pull("classic", "classic").await;
    retried.pull("retrying", "%RETRY%retrying").await;
    let mut connection = classic.connect().await;
    connection.ok(commit("classic", "classic", 60)).await;
    connection.ok(commit("retrying", "%RETRY%retrying", 10)).await;

    run_confirmed(&cluster, "dlqRedrive -g redriven").await;
    redriven.receive("redriven", "redriven").await;
    let letters = inspected.receive("operator", "%DLQ%inspected").await;
    acknowledge(&cluster, "operator", "%DLQ%inspected", &letters).await;
    run_confirmed(&cluster, "discardDeadLetters -g discarded").await;

    for transaction in until_parked(&cluster, 10).await {
        admin(&cluster, &format!("txResolve -i {} --commit", transaction.transaction_id)).await;
    }
    payments.consume("billing").await;

    until_stored(&cluster, "classic", |count| count == 40).await;
    for topic in ["committed", "polled", "popped", "%RETRY%retrying"] {
        until_empty(&cluster, topic).await;
    }
    for group in ["redriven", "inspected", "discarded"] {
        until_empty(&cluster, &format!("%DLQ%{group}")).await;
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_in_one_broker_group_holds_the_messages_of_the_other() {
    let cluster = Cluster::of(1).groups(2).set("log.retention_grace", "0s").start().await;
    let orders = Traffic::new(&cluster, "orders", BODY).await;
    orders.register("billing").await;
    orders.send(100).await;

    let second = cluster.groups[1].leader().await.0;
    let lag = eventually("broker-b hears of the consumer group", CATCH_UP, async || {
        match second.metric("rocketmq_consumer_lag_messages").await {
            Ok(lag) if lag > 0.0 => Ok(lag),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert!(lag < 100.0, "both broker groups have messages");

    configure(&cluster, "log.retention_time", "1ms").await;
    let counts = crate::delivery::stored(&cluster, "orders").await;
    let mut parts: Vec<_> = counts.into_iter().map(|count| ("billing", count)).collect();
    parts.sort_unstable();
    until_held(&cluster, "orders", &parts).await;
    assert_eq!(stored(&cluster, "orders").await, Ok(100));

    orders.consume("billing").await;
    until_empty(&cluster, "orders").await;
    cluster.finish().await;
}
