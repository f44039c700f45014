//! Only a push consumer that acknowledges quickly gets larger responses.
//!
//! The leader counts the acknowledgements of the last second. So a test repeats its round until one
//! was that quick, and only that round decides.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures::future::{join, join_all};
use proto::v2::{self, MessageType};
use tests::cluster::DRAIN;
use tests::rpc::Rpc;
use tests::{Cluster, Producer, eventually};

use super::{entry, group, push_request, push_settings, send};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const USUAL_BATCH: usize = 32;
const LARGE_BATCH: usize = 256;
/// A member keeps up if it acknowledges this many messages within [`WINDOW`].
const QUICK_ACKS: usize = 512;
const WINDOW: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_secs(20);

/// One broker with a topic of one queue.
struct Site {
    cluster: Cluster,
    producer: Producer,
    kind: MessageType,
    sent: Cell<u64>,
}

impl Site {
    async fn start(kind: MessageType, is_ordered: bool) -> Self {
        let cluster = Cluster::of(1).start().await;
        cluster.topic_of(TOPIC, 1, kind).await;
        group(&cluster, GROUP, is_ordered, 3).await;

        let producer = cluster.producer(TOPIC);
        Self { cluster, producer, kind, sent: Cell::new(0) }
    }

    async fn send(&self, count: usize) {
        if self.kind != MessageType::Fifo {
            let priority = (self.kind == MessageType::Priority).then_some(0);
            send(&self.cluster, &self.producer, count, |system| system.priority = priority).await;
            return;
        }

        // Each message has a message group of its own, so that none waits for another.
        for _ in 0..count {
            let number = self.sent.replace(self.sent.get() + 1);
            send(&self.cluster, &self.producer, 1, |system| {
                system.message_group = Some(number.to_string());
            })
            .await;
        }
    }

    fn new_member(&self) -> Rpc {
        self.cluster.nodes[0].rpc()
    }

    async fn await_long_polls(&self, count: u32) {
        eventually("the members wait", DRAIN, async || {
            match self.cluster.nodes[0].metric("raftmq_long_polls").await {
                Ok(polls) if polls >= f64::from(count) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// The size of a member's response right after it has received [`QUICK_ACKS`] messages.
    async fn size_after_quick_round(&self, acknowledges: bool) -> usize {
        eventually("a round is quick enough", 2 * DRAIN, async || {
            self.send(QUICK_ACKS + LARGE_BATCH).await;
            let member = self.new_member();

            let began = Instant::now();
            let responses = receive_round(&member).await;
            if acknowledges {
                ack(&member, &responses).await;
            }
            let size = receive(&member).await.len();

            let took = began.elapsed();
            if took < WINDOW { Ok(size) } else { Err(format!("{took:?}")) }
        })
        .await
    }
}

async fn receive(member: &Rpc) -> Vec<v2::Message> {
    let mut request = push_request(GROUP, TOPIC);
    request.batch_size = (2 * LARGE_BATCH).try_into().expect("a small number");
    member.receive(request, POLL).await.expect("a receive")
}

/// A new member's first [`QUICK_ACKS`] messages. The calls run at once, so that they share commits.
async fn receive_round(member: &Rpc) -> Vec<Vec<v2::Message>> {
    let responses = join_all((0..QUICK_ACKS / USUAL_BATCH).map(|_| receive(member))).await;

    let sizes = Vec::from_iter(responses.iter().map(Vec::len));
    assert_eq!(sizes, [USUAL_BATCH; QUICK_ACKS / USUAL_BATCH], "the responses to a new member");
    responses
}

async fn ack(member: &Rpc, responses: &[Vec<v2::Message>]) {
    let calls = responses.iter().map(|messages| {
        let entries = messages.iter().map(entry).collect();
        member.ack(GROUP, TOPIC, entries)
    });
    for result in join_all(calls).await {
        result.expect("an acknowledgement");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_unordered_push_consumer_is_told_to_ask_for_more() {
    let site = Site::start(MessageType::Normal, false).await;
    group(&site.cluster, "ledger", true, 3).await;

    for (name, batch) in [(GROUP, 2 * LARGE_BATCH), ("ledger", 2 * USUAL_BATCH)] {
        let member = site.new_member();
        let (settings, _) = member.telemetry(push_settings(name, TOPIC)).await.expect("settings");
        let Some(v2::settings::PubSub::Subscription(subscription)) = settings.pub_sub else {
            panic!("{settings:?}");
        };
        assert_eq!(subscription.receive_batch_size, batch.try_into().ok(), "{name}");
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_keeps_up_gets_more_and_a_new_one_beside_it_does_not() {
    let site = Site::start(MessageType::Normal, false).await;
    assert_eq!(site.size_after_quick_round(true).await, LARGE_BATCH);

    site.send(LARGE_BATCH).await;
    assert_eq!(receive(&site.new_member()).await.len(), USUAL_BATCH);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_does_not_acknowledge_gets_the_usual_batch() {
    let site = Site::start(MessageType::Normal, false).await;
    assert_eq!(site.size_after_quick_round(false).await, USUAL_BATCH);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_fills_at_most_half_of_the_room_in_a_cache() {
    let site = Site::start(MessageType::Normal, false).await;
    site.send(LARGE_BATCH).await;

    for (room, size) in [(128, 32), (32, 16), (3, 2), (1, 1)] {
        let request = v2::ReceiveMessageRequest { batch_size: room, ..push_request(GROUP, TOPIC) };
        let messages = site.new_member().receive(request, POLL).await.expect("a receive");
        assert_eq!(messages.len(), size, "room for {room}");
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_priority_topic_keeps_the_usual_batch() {
    let site = Site::start(MessageType::Priority, false).await;
    assert_eq!(site.size_after_quick_round(true).await, USUAL_BATCH);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_consumer_group_keeps_the_usual_batch() {
    let site = Site::start(MessageType::Fifo, true).await;
    assert_eq!(site.size_after_quick_round(true).await, USUAL_BATCH);
    site.cluster.finish().await;
}

/// The first member in line has kept up until the topic was drained.
#[tokio::test(flavor = "multi_thread")]
async fn ten_members_that_wait_share_a_small_burst() {
    let site = Site::start(MessageType::Normal, false).await;

    eventually("a round is quick enough", 2 * DRAIN, async || {
        site.send(QUICK_ACKS).await;
        let first = site.new_member();
        let others = Vec::from_iter((0..9).map(|_| site.new_member()));

        let began = Instant::now();
        ack(&first, &receive_round(&first).await).await;
        let burst = async {
            site.await_long_polls(10).await;
            site.send(10 * USUAL_BATCH).await;
        };
        let others_receive = async {
            site.await_long_polls(1).await;
            let took = began.elapsed();
            (took, join(join_all(others.iter().map(receive)), burst).await.0)
        };
        let (response, (took, responses)) = join(receive(&first), others_receive).await;

        let sizes = Vec::from_iter([&response].into_iter().chain(&responses).map(Vec::len));
        assert_eq!(sizes, [USUAL_BATCH; 10]);
        if took < WINDOW { Ok(()) } else { Err(format!("{took:?}")) }
    })
    .await;
    site.cluster.finish().await;
}
