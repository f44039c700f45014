//! Read counts, write counts and permissions on each broker group.

use std::time::Duration;

use proto::v2;
use raftmq_client::{LiteOffset, Message, Producer, SimpleConsumer};
use tests::cluster::{DRAIN, ELECTION};
use tests::{eventually, throughout};

use super::classic::{Client, bodies, until_route};
use super::{A, B, INVISIBLE, TOPIC, admin, client_config, consume, consumer, start, stored};

#[tokio::test(flavor = "multi_thread")]
async fn closing_and_reopening_erases_nothing_and_fails_no_stale_send() {
    let cluster = start(1, &[A, B], "-w 4").await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -b {B} -w 3")).await;
    let mut a = Client::of(&cluster, A, "").await;
    let mut b = Client::of(&cluster, B, "").await;
    a.send(0..4, 25, "a").await;
    b.send(0..3, 20, "b").await;
    let billing = consumer(&cluster, "billing").await;
    assert_eq!(consume(&billing, 160).await.len(), 160);

    admin(&cluster, &format!("wipeWritePerm -b {B} --yes")).await;
    until_route(&cluster, &[[4, 4, 6], [4, 0, 6]]).await;
    assert_eq!(stored(&cluster).await, 160);
    b.send(0..3, 1, "stale").await;
    assert_eq!(consume(&billing, 3).await.len(), 3);
    // A change of something else does not reopen it.
    admin(&cluster, &format!("updateTopic -t {TOPIC} --retentionMs forever")).await;
    until_route(&cluster, &[[4, 4, 6], [4, 0, 6]]).await;

    admin(&cluster, &format!("addWritePerm -b {B}")).await;
    until_route(&cluster, &[[4, 4, 6], [4, 3, 6]]).await;
    assert_eq!(consume(&consumer(&cluster, "audit").await, 163).await.len(), 163);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_sends_to_fewer_queues_are_delivered_across_a_leader_change() {
    let cluster = start(3, &[A], "-w 8").await;
    Client::of(&cluster, A, "").await.update_topic(8, 4, 6).await;
    until_route(&cluster, &[[8, 4, 6]]).await;
    // Pull consumers over gRPC find the surplus queues in their route.
    let route = cluster.nameservers[0].rpc().query_route(TOPIC).await.expect("a route");
    let read_only = route.iter().filter(|queue| queue.permission() == v2::Permission::Read);
    assert_eq!(read_only.map(|queue| queue.id).collect::<Vec<_>>(), [4, 5, 6, 7]);

    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    let mut client = Client::of(&cluster, A, "billing").await;
    client.send(0..8, 1, "first").await;
    assert_eq!(client.consume(7).await, ["first-7-0"]);

    // A queue that is no longer read passes its sends on to one that is.
    admin(&cluster, &format!("updateTopic -t {TOPIC} -r 4 --hideUnread")).await;
    client.send(7..8, 1, "second").await;
    assert_eq!(client.consume(3).await, ["first-3-0", "second-7-0"]);
    assert_ne!(client.try_send(8, "no such queue").await.code, 0);
    assert_eq!(stored(&cluster).await, 9);
    cluster.replicas_agree().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_queues_are_not_read_before_the_read_count_is_raised() {
    let cluster = start(1, &[A], "-w 2 -a +message.type=FIFO").await;
    admin(&cluster, "updateSubGroup -g billing -o true").await;
    let mut classic = Client::of(&cluster, A, "classic").await;
    classic.send(0..2, 1, "early").await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -r 2 -w 4 --hideUnread")).await;
    until_route(&cluster, &[[2, 4, 6]]).await;
    classic.send(2..4, 5, "late").await;

    let billing = consumer(&cluster, "billing").await;
    assert_eq!(
        consume(&billing, 2).await,
        ["<<<early-0-0>>>", "<<<early-1-0>>>"].map(String::from).into()
    );
    throughout("the new queues are held", Duration::from_millis(500), async || {
        let received = billing.receive(32, INVISIBLE).await.expect("an empty response").len();
        let pulled = bodies(&classic.pull(2, 0).await).len();
        if received + pulled == 0 { Ok(()) } else { Err(format!("{received} and {pulled}")) }
    })
    .await;
    let (_, status) = super::try_admin(&cluster, &format!("topicStatus -t {TOPIC}")).await;
    assert!(
        status.contains("10 messages on broker-a are in queues beyond its read count"),
        "{status}"
    );

    admin(&cluster, &format!("updateTopic -t {TOPIC} -r 4")).await;
    assert_eq!(consume(&billing, 10).await.len(), 10);

    // In a FIFO topic, a classic consumer group finishes the old queues first.
    assert_eq!(classic.consume(2).await.len(), 0);
    assert_eq!(classic.consume(0).await, ["early-0-0"]);
    assert_eq!(classic.consume(1).await, ["early-1-0"]);
    eventually("the new queue is delivered", DRAIN, async || {
        let found = classic.consume(2).await;
        if found.len() == 5 { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permission_is_set_on_one_broker_group() {
    let cluster = start(1, &[A, B], "-w 2").await;
    let mut a = Client::of(&cluster, A, "").await;
    let mut b = Client::of(&cluster, B, "").await;
    b.update_topic(2, 2, 4).await;
    until_route(&cluster, &[[2, 2, 6], [2, 2, 4]]).await;
    a.send(0..2, 1, "classic").await;
    assert_eq!(cluster.producer(TOPIC).send(10, 2).await, 10);
    let status = admin(&cluster, &format!("topicStatus -t {TOPIC}")).await;
    let on_b = status["queues"].as_array().expect("queues").iter().filter(|it| it["broker"] == B);
    assert_eq!(on_b.map(|it| it["max_offset"].as_u64()).collect::<Vec<_>>(), [Some(0); 2]);

    admin(&cluster, &format!("updateTopicPerm -t {TOPIC} -b {A} -p 4")).await;
    until_route(&cluster, &[[2, 2, 4], [2, 2, 4]]).await;
    assert_eq!(a.try_send(0, "refused").await.code, 16);
    admin(&cluster, &format!("updateTopicPerm -t {TOPIC} -p 6")).await;
    until_route(&cluster, &[[2, 2, 6], [2, 2, 6]]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_lite_topic_delivers_its_other_messages() {
    let cluster = start(1, &[A], "-a +message.type=LITE").await;
    admin(&cluster, &format!("updateSubGroup -g chat --attributes +lite.bind.topic={TOPIC}")).await;
    let producer = async || {
        Producer::builder(client_config(&cluster)).topic(TOPIC).build().await.expect("a producer")
    };
    let lite = SimpleConsumer::builder(client_config(&cluster), "chat").bind_topic(TOPIC);
    let lite = lite.await_duration(Duration::ZERO).build().await.expect("a lite consumer");
    let subscriptions = lite.lite().expect("it is bound");
    subscriptions.subscribe("room", LiteOffset::Committed).await.expect("subscribed");
    producer().await.send(Message::new(TOPIC, "lite").lite_topic("room")).await.expect("stored");
    let mut held = eventually("the lite message is delivered", DRAIN, async || {
        lite.receive(1, INVISIBLE).await.expect("a response").pop().ok_or_else(String::new)
    })
    .await;
    lite.change_invisible_duration(&mut held, Duration::ZERO).await.expect("it is due again");

    admin(&cluster, &format!("updateTopic -t {TOPIC} -a +message.type=NORMAL")).await;
    let ordinary = consumer(&cluster, "chat").await;
    let send = async |body: &'static str| {
        eventually("the new type is routed", ELECTION, async || {
            producer().await.send(Message::new(TOPIC, body)).await.map_err(|it| it.to_string())
        })
        .await
    };
    send("bound").await;
    assert_eq!(consume(&ordinary, 1).await, ["bound".to_owned()].into());
    admin(&cluster, "updateSubGroup -g chat --attributes=-lite.bind.topic").await;
    send("unbound").await;
    assert_eq!(consume(&ordinary, 1).await, ["unbound".to_owned()].into());
    cluster.finish().await;
}
