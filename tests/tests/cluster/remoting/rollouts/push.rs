//! Rollouts of concurrent classic consumers.

use serde_json::json;
use tests::Cluster;

use super::member::{Member, RETRY_TOPIC};
use super::{progress, send_all, until_progress};
use crate::delivery::admin;
use crate::remoting::messages::{connect, records};
use crate::remoting::subscriptions::subscribe;
use crate::remoting::{TOPIC, of_queue, open_served, pull, send_back, until_served};

const QUERY_OFFSET: i32 = 14;

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_classic_filter_gets_its_messages_through_a_leader_change() {
    let cluster = Cluster::of(3).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "a1 b1 c1 a2").await;
    assert_eq!(old.pull().await, "a1 a2");

    let (leader, status) = cluster.leader().await;
    leader.restart();
    let (leader, _) = cluster.leader_after(status.term).await;
    until_served(&mut producer).await;
    until_served(&mut old.connection).await;
    old.connection.ok(subscribe("old", "a", 1)).await;
    send_all(&mut producer, "b2 a3").await;
    assert_eq!(old.pull().await, "a3");

    let progress = progress(&cluster).await;
    assert_eq!(progress["lag"], 2);
    assert_eq!(progress["rollouts"][0]["waiting"], 2);
    assert_eq!(leader.metric("raftmq_rollout_waiting_messages").await.ok(), Some(2.0));

    // The queue's next owner starts before the last commit, and still gets b2 only once.
    new.offset = 4;
    assert_eq!(new.pull().await, "a3");
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1 b2");
    until_progress(&cluster, "/lag", json!(0)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_the_new_version_loses_nothing_and_a_rollback_leaves_nothing() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "a").await;
    let canary = Member::join(&cluster, "new", "a || b").await;
    canary.leave().await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(old.pull().await, "a1");
    let wider = &progress(&cluster).await["rollouts"][0]["filters"][1];
    assert!(wider["retired_in_ms"].as_u64() > Some(40_000), "{wider}");

    let mut new = Member::join(&cluster, "new", "a || b").await;
    new.offset = old.offset;
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1");

    Member::join(&cluster, "faulty", "*").await.leave().await;
    send_all(&mut producer, "c1 a2").await;
    assert_eq!(new.pull().await, "a2");
    admin(&cluster, "updateBrokerConfig -b broker-a -k limits.rollout_grace -v 1s").await;
    until_progress(&cluster, "/rollouts", json!([])).await;
    assert_eq!(progress(&cluster).await["lag"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_group_that_drops_the_topic_gets_its_retries() {
    let cluster = Cluster::of(1).set("remoting.delay_levels", "0s").start().await;
    let mut producer = connect(&cluster, 1).await;
    let old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "b1 a1").await;
    for failed in new.pull_records().await {
        new.connection.ok(send_back(failed.ticket).with("delayLevel", 1)).await;
    }
    old.leave().await;

    let subscriptions = json!([{ "topic": "other", "subString": "*", "subVersion": 2 }]);
    let consumers = json!([{ "groupName": "billing", "subscriptionDataSet": subscriptions }]);
    let without_topic = json!({ "clientID": "new", "consumerDataSet": consumers });
    new.connection.ok(subscribe("new", "*", 2).with_body(without_topic.to_string())).await;
    new.topic = RETRY_TOPIC;
    new.offset = 0;

    let mut retries = new.next_batch().await;
    if retries == "b1" {
        retries = format!("b1 {}", new.next_batch().await);
    }
    assert_eq!(retries, "b1 a1");

    admin(&cluster, "updateBrokerConfig -b broker-a -k limits.rollout_grace -v 1s").await;
    until_progress(&cluster, "/rollouts", json!([])).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_only_looks_sets_nothing_aside() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let _old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "a1 b1 c1").await;
    assert_eq!(new.pull().await, "a1 b1");
    send_all(&mut producer, "a2 b2 c2").await;

    // No member has reported its tag.
    let mut reader = open_served(cluster.nodes[0].addresses.client).await;
    let found = reader.ok(pull(0).with("subscription", "c")).await;
    assert_eq!(records(found.body).len(), 2);
    assert_eq!(progress(&cluster).await["rollouts"][0]["waiting"], 0);
    assert_eq!(new.pull().await, "a2 b2");

    // A member passes messages that the consumer group has consumed.
    reader.ok(subscribe("reader", "c", 1)).await;
    let found = reader.ok(pull(0).with("subscription", "c")).await;
    assert_eq!(records(found.body).len(), 2);
    assert_eq!(progress(&cluster).await["rollouts"][0]["waiting"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_further_broker_group_joins_the_rollout_before_the_new_version_finds_it() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let [first, further] = [0, 1].map(|index| cluster.groups[index].nodes[0].addresses.client);
    admin(&cluster, &format!("updateTopic -t {TOPIC} -b broker-a -w 1")).await;
    let _old_at_first = Member::join_at(first, "old", "a").await;
    let _new_at_first = Member::join_at(first, "new", "a || b").await;

    admin(&cluster, &format!("updateTopic -t {TOPIC} -b broker-b -w 1")).await;
    send_all(&mut open_served(further).await, "b1 a1 b2").await;
    let mut old = Member::join_at(further, "old", "a").await;
    old.connection.call(of_queue(QUERY_OFFSET)).await;
    assert_eq!(old.pull().await, "a1");

    let mut new = Member::join_at(further, "new", "a || b").await;
    new.offset = old.offset;
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1 b2");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_consumer_that_reports_all_tags_and_pulls_one_takes_part() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "*").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "b1 a1").await;

    let found = old.connection.ok(pull(0).with("subscription", "a")).await;
    assert_eq!(records(found.body).len(), 1);
    new.offset = 2;
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_filter_keeps_its_grace_period_even_in_an_ordered_topic() {
    let cluster = Cluster::of(1).start().await;
    connect(&cluster, 1).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -o true")).await;
    let old = Member::join(&cluster, "old", "a || b").await;
    let _new = Member::join(&cluster, "new", "a").await;

    old.leave().await;
    let older = &progress(&cluster).await["rollouts"][0]["filters"][0];
    assert!(older["retired_in_ms"].as_u64() > Some(40_000), "{older}");
    cluster.finish().await;
}
