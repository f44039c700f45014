//! Ordered consumers get a message group's messages in order through every change of placement.

use std::collections::BTreeMap;

use proto::remoting::Frame;
use raftmq_client::{Message, MessageView, Producer, SimpleConsumer};
use serde_json::json;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::classic::{Client, bodies, until_route};
use super::{
    A, B, INVISIBLE, TOPIC, admin, client_config, consume, consumer, start, stored, try_admin,
    until_done,
};

const MESSAGE_GROUPS: usize = 16;
const PULL_NOT_FOUND: i32 = 19;

/// A FIFO topic on these of two broker groups, and the ordered consumer group `ledger`.
async fn start_ordered(replicas: u64, hosts: &str) -> (Cluster, Producer, SimpleConsumer) {
    let cluster = Cluster::of(replicas).groups(2).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {hosts} -w 2 -o true")).await;
    until_done(&cluster, "updateSubGroup -g ledger -o true").await;
    let producer = Producer::builder(client_config(&cluster)).topic(TOPIC).retries(20).build();
    let producer = producer.await.expect("a producer");
    let consumer = consumer(&cluster, "ledger").await;
    (cluster, producer, consumer)
}

/// One message for each message group.
async fn send(producer: &Producer, round: u32) {
    for group in 0..MESSAGE_GROUPS {
        let message =
            Message::new(TOPIC, round.to_string()).message_group(format!("account-{group}"));
        producer.send(message).await.expect("stored");
    }
}

/// Receives without acknowledging, until it has `count` messages.
async fn hold(consumer: &SimpleConsumer, count: usize) -> Vec<MessageView> {
    let mut held = Vec::new();
    eventually("the messages are received", DRAIN, async || {
        held.extend(consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())?);
        if held.len() >= count { Ok(()) } else { Err(format!("{} messages", held.len())) }
    })
    .await;
    held
}

/// The messages that a few receives at every broker group get. `consumer` has the current route.
async fn available(consumer: &SimpleConsumer) -> usize {
    let mut count = 0;
    for _ in 0..16 {
        count += consumer.receive(32, INVISIBLE).await.expect("no receive fails").len();
    }
    count
}

/// Consumes one message at a time, and checks that each message group gets `rounds` in order.
async fn consume_in_order(consumer: &SimpleConsumer, rounds: std::ops::Range<u32>) {
    let mut seen = BTreeMap::<String, Vec<u32>>::new();
    let total = MESSAGE_GROUPS * rounds.len();
    for _ in 0..total {
        eventually("the next message is consumed", DRAIN, async || {
            let received =
                consumer.receive(1, INVISIBLE).await.map_err(|error| error.to_string())?;
            let message = received.first().ok_or_else(|| format!("{seen:?}"))?;
            let round = String::from_utf8_lossy(message.body()).parse().expect("a number");
            seen.entry(message.message_group().expect("a group").to_owned())
                .or_default()
                .push(round);
            consumer.ack(message).await.expect("acknowledged");
            Ok::<_, String>(())
        })
        .await;
    }
    assert!(seen.values().all(|it| it.iter().copied().eq(rounds.clone())), "{seen:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_message_overtakes_one_on_a_broker_group_that_is_being_retired() {
    let (cluster, producer, ledger) = start_ordered(1, &format!("{A},{B}")).await;
    send(&producer, 0).await;
    let held = hold(&ledger, MESSAGE_GROUPS).await;
    let retire = format!("retireBroker -b {B} --deleteHistory --yes");
    let (code, output) = try_admin(&cluster, &retire).await;
    assert!(code == 1 && output.contains("unconsumed"), "{code}: {output}");
    send(&producer, 1).await;
    assert_eq!(available(&ledger).await, 0);

    let status = admin(&cluster, "handoverStatus -g ledger").await;
    let backlogs = status["waiting_for"].as_array().expect("a list").iter();
    let on_b =
        backlogs.filter(|it| it["broker"] == B).filter_map(|it| it["unacknowledged"].as_u64());
    let moved = held.iter().filter(|it| it.queue().broker_name() == B).count();
    assert!(moved > 0);
    assert_eq!(on_b.sum::<u64>(), moved as u64, "{status}");
    assert_eq!(status["held"][0]["broker"], A, "{status}");

    // A message group that has not moved waits for no other.
    let (moved, stayed): (Vec<_>, Vec<_>) =
        held.iter().partition(|it| it.queue().broker_name() == B);
    for (messages, acknowledged) in [(stayed, "those that stayed"), (moved, "those that moved")] {
        for message in &messages {
            ledger.ack(message).await.expect("acknowledged");
        }
        let next = hold(&ledger, messages.len()).await;
        let is_due =
            |it: &MessageView| messages.iter().any(|m| m.message_group() == it.message_group());
        assert!(next.iter().all(is_due), "after {acknowledged}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_group_and_a_replay_keep_the_order_of_several_changes() {
    let (cluster, producer, _) = start_ordered(3, A).await;
    let changes = [
        format!("updateTopic -t {TOPIC} -b {A} -w 5"),
        format!("updateTopic -t {TOPIC} -b {B} -w 3"),
        format!("updateTopic -t {TOPIC} -b {A} -w 0"),
        format!("reassignTopic -t {TOPIC} -b {A} --routeRefresh 0 --yes"),
    ];
    send(&producer, 0).await;
    for (round, change) in (1..).zip(&changes) {
        until_done(&cluster, change).await;
        send(&producer, round).await;
    }
    for group in &cluster.groups {
        let (leader, status) = group.leader().await;
        leader.restart();
        group.leader_after(status.term).await;
    }
    until_route(&cluster, &[[5, 3, 6], [3, 0, 6]]).await;
    let ledger = consumer(&cluster, "ledger").await;
    consume_in_order(&ledger, 0..5).await;
    admin(&cluster, &format!("resetOffsetByTime -g ledger -t {TOPIC} -s 0 --yes")).await;
    consume_in_order(&ledger, 0..5).await;
    assert_eq!(admin(&cluster, &format!("handoverStatus -t {TOPIC}")).await["held"], json!([]));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_end_the_wait_for_a_broker_group_that_is_down() {
    let (cluster, producer, ledger) = start_ordered(1, &format!("{A},{B}")).await;
    send(&producer, 0).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -b {B} -w 0")).await;
    send(&producer, 1).await;
    let on_a: u64 = crate::delivery::stored(&cluster, TOPIC).await[..2].iter().sum();
    let on_a = usize::try_from(on_a).expect("few messages");
    cluster.groups[1].kill();
    let moved = 2 * MESSAGE_GROUPS - on_a;
    let held = hold(&ledger, on_a - moved).await;
    assert_eq!(held.len(), on_a - moved);

    let (code, output) = try_admin(&cluster, "handoverStatus -g ledger").await;
    assert!(code != 0 && output.contains(B) && output.contains("hold back"), "{code}: {output}");
    let (_, output) =
        try_admin(&cluster, &format!("releaseHandover -t {TOPIC} -g ledger --yes")).await;
    assert!(output.contains("no longer wait"), "{output}");
    assert_eq!(hold(&ledger, moved).await.len(), moved);
    cluster.groups[1].start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_move_a_stuck_message_holds_only_its_message_group() {
    let (cluster, producer, ledger) = start_ordered(1, A).await;
    send(&producer, 0).await;
    let mut first_round = hold(&ledger, MESSAGE_GROUPS).await;
    let stuck = first_round.pop().expect("a message");
    for message in &first_round {
        ledger.ack(message).await.expect("acknowledged");
    }
    let stuck_group = stuck.message_group().expect("a message group");
    producer.send(Message::new(TOPIC, "1").message_group(stuck_group)).await.expect("stored");

    until_done(&cluster, &format!("reassignTopic -t {TOPIC} -b {B} --routeRefresh 0 --yes")).await;
    until_route(&cluster, &[[2, 0, 6], [2, 2, 6]]).await;
    send(&producer, 2).await;
    let member = consumer(&cluster, "ledger").await;
    let others = hold(&member, MESSAGE_GROUPS - 1).await;
    assert!(others.iter().all(|message| message.message_group() != Some(stuck_group)));
    assert_eq!(available(&member).await, 0);

    ledger.ack(&stuck).await.expect("acknowledged");
    for body in ["1", "2"] {
        let next = hold(&member, 1).await;
        assert_eq!(String::from_utf8_lossy(next[0].body()), body);
        assert_eq!(next.len() + available(&member).await, 1);
        member.ack(&next[0]).await.expect("acknowledged");
    }
    cluster.finish().await;
}

/// Locks the first two queues of a broker group, as an orderly consumer does.
async fn orderly(cluster: &Cluster, broker: &str) -> Client {
    let mut client = Client::of(cluster, broker, "billing").await;
    let queues = [0, 1].map(|id| json!({ "topic": TOPIC, "brokerName": broker, "queueId": id }));
    let body = json!({ "consumerGroup": "billing", "clientId": "member", "mqSet": queues });
    client.connection.ok(Frame::new(41).with("bname", broker).with_body(body.to_string())).await;
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_topic_moves_in_order_for_classic_clients() {
    let cluster = Cluster::of(1).groups(2).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {A} -w 2")).await;
    let mut old = orderly(&cluster, A).await;
    assert_eq!(old.commit(1, 0).await.code, 0);
    old.send(1..2, 2, "before").await;

    let (code, output) = try_admin(&cluster, &format!("updateTopic -t {TOPIC} -w 3")).await;
    assert!(
        code == 0 && output.contains("(billing)") && output.contains("reassignTopic"),
        "{output}"
    );
    let reassign = format!("reassignTopic -t {TOPIC} -b {B} --routeRefresh 0 --yes");
    let (code, output) = try_admin(&cluster, &reassign).await;
    assert!(code == 0 && !output.contains("warning"), "{output}");
    // The producer still has the old route.
    old.send(1..2, 1, "after").await;
    let mut new = orderly(&cluster, B).await;
    assert_eq!(new.pull(1, 0).await.code, PULL_NOT_FOUND);
    assert_eq!(bodies(&Client::of(&cluster, B, "audit").await.pull(1, 0).await), ["after-1-0"]);

    assert_eq!(old.consume(1).await, ["before-1-0", "before-1-1"]);
    eventually("the new queue is delivered", DRAIN, async || match bodies(&new.pull(1, 0).await) {
        found if found == ["after-1-0"] => Ok(()),
        found => Err(format!("{found:?}")),
    })
    .await;
    admin(&cluster, &reassign).await;
    assert_eq!(stored(&cluster).await, 3);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retirement_names_the_history_that_it_deletes() {
    let cluster = start(1, &[A, B], "-w 1 --retentionMs forever").await;
    let producer = Producer::builder(client_config(&cluster)).topic(TOPIC).build();
    let producer = producer.await.expect("a producer");
    for number in 0..40 {
        producer.send(Message::new(TOPIC, number.to_string())).await.expect("stored");
    }
    consume(&consumer(&cluster, "billing").await, 40).await;
    let on_b = crate::delivery::stored(&cluster, TOPIC).await[1];

    // A broadcasting consumer that is restarting may still need these.
    let specs = admin(&cluster, "exportSpec").await;
    let (code, output) = try_admin(&cluster, &format!("retireBroker -b {B} --yes")).await;
    assert_eq!(code, 1, "{output}");
    for text in [&format!("{on_b} of {TOPIC}"), "--keepHistory", "--deleteHistory"] {
        assert!(output.contains(text), "{text}: {output}");
    }
    assert_eq!(admin(&cluster, "exportSpec").await, specs, "it has closed the broker group");

    let (code, output) =
        try_admin(&cluster, &format!("retireBroker -b {B} --yes --keepHistory")).await;
    assert!(code == 1 && output.contains(&format!("{on_b} ")), "{code}: {output}");
    assert_eq!(stored(&cluster).await, 40);
    let retire = format!("retireBroker -b {B} --deleteHistory --yes");
    let (code, output) = try_admin(&cluster, &retire).await;
    let warning = format!("warning: retiring {B} deletes {on_b} messages");
    assert!(code == 0 && output.contains(&warning), "{code}: {output}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_does_not_return_to_queues_that_old_routes_still_name() {
    let cluster = Cluster::of(1).groups(3).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {A},{B} -w 2")).await;
    let reassign = |to| format!("reassignTopic -t {TOPIC} -b {to} --routeRefresh 0 --yes");
    until_done(&cluster, &reassign("broker-c")).await;
    let (code, output) = try_admin(&cluster, &reassign(B)).await;
    assert!(code == 3 && output.contains("repeat the command in"), "{code}: {output}");
    assert_eq!(admin(&cluster, &format!("addWritePerm -b {B}")).await["opened"], json!([]));
    // The queues of the first broker group keep their numbers.
    admin(&cluster, &reassign(A)).await;
    cluster.finish().await;
}
