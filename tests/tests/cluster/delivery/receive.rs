//! A receive returns the available messages, in a response that its client can accept.

use tests::Cluster;
use tests::cluster::DRAIN;
use tests::official::{LANGUAGES, Official};

use super::{HOUR, POLL, receive, send, stored};

#[tokio::test(flavor = "multi_thread")]
async fn one_receive_finds_a_message_in_any_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders");
    let mut brokers = std::collections::BTreeSet::new();
    for _ in 0..24 {
        send(&cluster, &producer, 1, |_| {}).await;
        // A new consumer always names the same broker group.
        let received = cluster.consumer("audit", "orders").receive(32, HOUR, POLL).await;
        let [delivery] = &received.expect("a receive")[..] else { panic!("not one message") };
        assert_eq!(delivery.attempt, 1);
        brokers.insert(delivery.place.queue.broker.clone());
    }
    assert_eq!(brokers.len(), 2);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_of_4_mib_has_a_response_to_itself() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    for (count, bytes) in [(10, 64), (1, 4 << 20), (2, 64)] {
        send(&cluster, &cluster.producer("orders").with_bodies_of(bytes), count, |_| {}).await;
    }
    for count in [10, 1, 2] {
        assert_eq!(receive(&cluster, "audit", "orders", HOUR).await.len(), count);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn official_producers_fill_all_queues_evenly() {
    let cluster = Cluster::of(1).start().await;
    let address = cluster.nameservers[0].address.to_string();
    for language in LANGUAGES {
        let topic = language.name();
        cluster.topic(topic, 8).await;
        let options =
            [("endpoints", &*address), ("topic", topic), ("prefix", topic), ("count", "80")];
        Official::start(language, "produce", cluster.scratch.path(), &options, &[], None)
            .done(DRAIN)
            .await;
        assert_eq!(stored(&cluster, topic).await, [10; 8], "{topic}");
    }
    cluster.finish().await;
}
