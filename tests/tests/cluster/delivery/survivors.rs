//! Messages that always fail, but crash nobody, cost the other messages nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v2;
use tests::cluster::DRAIN;
use tests::rpc::{Rpc, duration};
use tests::{Cluster, eventually};

use super::{admin, entry, group, push_request, send, stored};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const INVISIBLE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(100);

async fn start(attempts: u32) -> Cluster {
    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    cluster.topic(TOPIC, 1).await;
    group(&cluster, GROUP, false, attempts).await;
    cluster
}

async fn add(cluster: &Cluster, count: usize) {
    send(cluster, &cluster.producer(TOPIC), count, |_| {}).await;
}

fn system(message: &v2::Message) -> &v2::SystemProperties {
    message.system_properties.as_ref().expect("system properties")
}

async fn receive(consumer: &Rpc) -> Vec<v2::Message> {
    let request = v2::ReceiveMessageRequest {
        batch_size: 32,
        auto_renew: false,
        invisible_duration: Some(duration(INVISIBLE)),
        ..push_request(GROUP, TOPIC)
    };
    consumer.receive(request, POLL).await.expect("a receive")
}

async fn ack<'a>(consumer: &Rpc, messages: impl Iterator<Item = &'a v2::Message>) {
    let entries: Vec<_> = messages.map(entry).collect();
    if !entries.is_empty() {
        consumer.ack(GROUP, TOPIC, entries).await.expect("an acknowledgement");
    }
}

/// Receives `count` messages, and acknowledges none.
async fn fail(consumer: &Rpc, count: usize) {
    let mut failed = 0;
    while failed < count {
        failed += receive(consumer).await.len();
    }
}

async fn until_due(cluster: &Cluster, count: u64) {
    eventually("the messages are due", DRAIN, async || {
        let progress = admin(cluster, &format!("consumerProgress -g {GROUP}")).await;
        (progress["queues"][0]["ready"] == count).then_some(()).ok_or(progress.to_string())
    })
    .await;
}

/// Consumes until `dead` messages are dead letters. `handled` returns those of a response that are
/// acknowledged. Returns the sizes of the responses, by the attempt of their first message.
async fn consume(
    cluster: &Cluster,
    dead: u64,
    handled: impl Fn(&[v2::Message]) -> Vec<&v2::Message>,
) -> BTreeMap<i32, Vec<usize>> {
    let consumer = cluster.nodes[0].rpc();
    let mut sizes = BTreeMap::<_, Vec<_>>::new();
    let consuming = async {
        loop {
            let messages = receive(&consumer).await;
            if let Some(first) = messages.first() {
                sizes.entry(system(first).delivery_attempt()).or_default().push(messages.len());
                ack(&consumer, handled(&messages).into_iter()).await;
            } else if admin(cluster, &format!("consumerProgress -g {GROUP} -t {TOPIC}")).await["lag"]
                == 0
            {
                break;
            }
        }
    };

    tokio::time::timeout(DRAIN, consuming).await.expect("every message is settled");
    assert_eq!(stored(cluster, &format!("%DLQ%{GROUP}")).await, [dead]);
    sizes
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_that_a_simple_consumer_has_survived_keep_their_batches() {
    let cluster = start(3).await;
    add(&cluster, 32).await;

    let sizes = consume(&cluster, 16, |messages| {
        messages.iter().filter(|message| system(message).queue_offset() % 2 == 1).collect()
    });
    assert_eq!(sizes.await[&3], [16]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_abandons_its_batch_at_a_failure_loses_only_that_message() {
    let cluster = start(3).await;
    add(&cluster, 32).await;

    consume(&cluster, 1, |messages| {
        messages.iter().take_while(|message| system(message).queue_offset() != 10).collect()
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspects_hide_no_retry_behind_them() {
    const SUSPECTS: usize = 60;
    let cluster = start(3).await;
    let consumer = cluster.nodes[0].rpc();
    add(&cluster, SUSPECTS).await;
    fail(&consumer, SUSPECTS).await;
    until_due(&cluster, 60).await;

    // These have had one attempt, and fall due with or after the suspects.
    add(&cluster, 4).await;
    fail(&consumer, SUSPECTS + 4).await;
    until_due(&cluster, 64).await;

    let mut retries = 0;
    for _ in 0..2 {
        let messages = receive(&consumer).await;
        retries +=
            messages.iter().filter(|message| system(message).delivery_attempt() == 2).count();
    }
    assert_eq!(retries, 4);
    cluster.finish().await;
}
