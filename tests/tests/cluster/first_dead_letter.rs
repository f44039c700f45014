//! Consumers of a dead-letter topic that start before its first dead letter.

use std::time::Duration;

use proto::v2;
use raftmq_client::{
    ClientConfig, ConsumeResult, InitialOffset, Message, Producer, PullConsumer, PushConsumer,
    SimpleConsumer, StartFrom,
};
use tests::cluster::{CATCH_UP, ELECTION};
use tests::rpc::Rpc;
use tests::security::Secured;
use tests::{Cluster, eventually};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::calls::text;
use crate::delivery::{admin, entry, push_request};
use crate::remoting::{self, open_served};

const LETTERS: &str = "%DLQ%billing";
const POLL: Duration = Duration::from_secs(1);
const INVISIBLE: Duration = Duration::from_secs(30);

/// Makes the topic's message a dead letter of the consumer group.
async fn give_up(rpc: &Rpc, group: &str, topic: &str) {
    let message = eventually("the message is received", CATCH_UP, async || {
        let received = rpc.receive(push_request(group, topic), POLL).await;
        received.map_err(|error| error.to_string())?.pop().ok_or_else(String::new)
    })
    .await;
    rpc.give_up(group, topic, entry(&message)).await.expect("a dead letter");
}

/// Starts a consumer of each kind at the end of the dead-letter topic, and expects its first dead
/// letter at all of them. The names of `config` are those of `rpc` without `prefix`.
async fn check_consumers(config: ClientConfig, rpc: &Rpc, prefix: &str) {
    let (sender, mut pushed) = mpsc::unbounded_channel();
    let push = PushConsumer::builder(config.clone(), "push").start_from(StartFrom::Last);
    let push = push.subscribe(LETTERS, "*").listen(move |message| {
        sender.send(text(&message)).unwrap();
        async { ConsumeResult::Success }
    });
    let push = push.await.expect("it starts");

    let simple = SimpleConsumer::builder(config.clone(), "simple").start_from(StartFrom::Last);
    let simple = simple.await_duration(POLL).subscribe(LETTERS, "*").build().await.unwrap();
    assert!(simple.receive(1, INVISIBLE).await.expect("it waits").is_empty());

    let pull = PullConsumer::builder(config.clone(), "pull").initial_offset(InitialOffset::Last);
    let pull = pull.subscribe(LETTERS, "*").build().await.expect("it starts");
    assert!(pull.poll(POLL).await.expect("it waits").is_empty());
    pull.commit().await.expect("nothing to commit");

    let producer = Producer::builder(config).build().await.unwrap();
    producer.send(Message::new("orders", "poison")).await.unwrap();
    give_up(rpc, &format!("{prefix}billing"), &format!("{prefix}orders")).await;

    assert_eq!(timeout(CATCH_UP, pushed.recv()).await.expect("it is pushed").unwrap(), "poison");
    let received = eventually("it is received", CATCH_UP, async || {
        simple.receive(1, INVISIBLE).await.expect("no error").pop().ok_or_else(String::new)
    });
    assert_eq!(text(&received.await), "poison");
    let pulled = eventually("it is pulled", CATCH_UP, async || {
        pull.poll(POLL).await.expect("no error").pop().ok_or_else(String::new)
    });
    assert_eq!(text(&pulled.await), "poison");
    push.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_arrives_from_a_broker_group_that_the_consumer_did_not_dial() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("everywhere", 1).await;
    admin(&cluster, "updateTopic -t orders -b broker-b -w 1").await;

    let first = cluster.groups[0].nodes[0].addresses.client;
    let rpc = Rpc::new(first);
    eventually("the route covers both broker groups", ELECTION, async || {
        let queues = rpc.query_route(LETTERS).await.map_err(|error| error.to_string())?;
        (queues.len() == 2).then_some(()).ok_or(format!("{queues:?}"))
    })
    .await;

    check_consumers(ClientConfig::new(&first.to_string()).unwrap(), &rpc, "").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_arrives_in_a_namespace_with_access_control() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin("updateTopic -c DefaultCluster -t shop%orders -w 1").await;
    let shop = secured.user("shop", &["Namespace:shop"]).await;
    let address = secured.cluster.nameservers[0].address;
    let rpc = Rpc::new(address).signing(Some(shop.clone()));
    eventually("the user is known", ELECTION, async || {
        rpc.query_route("shop%orders").await.map_err(|error| error.to_string())
    })
    .await;

    let foreign = rpc.query_route("%DLQ%bank%billing").await.unwrap_err();
    assert_eq!(foreign.code(), i32::from(v2::Code::Unauthorized), "{foreign}");

    let config = ClientConfig::new(&address.to_string()).unwrap();
    check_consumers(config.namespace("shop").credentials(shop), &rpc, "shop%").await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_creates_nothing() {
    let cluster = Cluster::of(1).set("auto_create_topics", "true").start().await;
    cluster.topic("orders", 1).await;
    let rpc = cluster.nameservers[0].rpc();

    let queue = rpc.query_route("%DLQ%typo").await.expect("a route").remove(0);
    assert_eq!(queue.permission(), v2::Permission::Read);
    assert_eq!(rpc.receive(push_request("reader", "%DLQ%typo"), POLL).await.unwrap(), []);
    assert_eq!(rpc.pull("reader", &queue, 0, POLL).await.unwrap(), (Vec::new(), 0));

    for listing in ["topicList", "consumerProgress"] {
        let listed = admin(&cluster, listing).await.to_string();
        assert!(!listed.contains("typo"), "{listed}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_consumer_finds_an_empty_queue_where_no_dead_letter_arose() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    let mut classic = open_served(cluster.nameservers[0].address).await;

    let offset = classic.ok(remoting::of_queue(14).with("topic", LETTERS)).await;
    assert_eq!(offset.fields["offset"], "0");
    let pull = remoting::pull(0).with("topic", LETTERS);
    assert_eq!(classic.call(pull.clone()).await.code, 19, "no new message");

    let sent = classic.ok(remoting::send("orders", "poison")).await;
    classic.ok(remoting::send_back(remoting::ticket(&sent))).await;
    assert_eq!(remoting::messages::records(classic.ok(pull).await.body).len(), 1);
    cluster.finish().await;
}
