//! The steps that the tests of tiered storage share with `tests/object_stores`.
//!
//! Messages are numbered from 0. Number `n` is in queue `n % 4` of `orders`, at offset `n / 4`.

use std::ops::Range;
use std::time::Duration;

use jepsen::Message;
use proto::admin::{self, admin_client::AdminClient, change_request::Change};
use proto::v2;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::consumer::{BATCH, Delivery};
use tests::producer::normal_message;
use tests::rpc::Rpc;
use tests::{Cluster, Failure, body, eventually};
use tonic::transport::Channel;

use super::{Site, assert_has};

pub(super) const TOPIC: &str = "orders";
pub(super) const BROKER: &str = "broker-a";
pub(super) const QUEUES: u64 = 4;
pub(super) const HOUR: Duration = Duration::from_hours(1);
pub(super) const POLL: Duration = Duration::from_secs(5);

/// Calls the leader's admin service with a request that has these fields. An error is its text.
macro_rules! call {
    ($site:ident.$method:ident($request:ident { $($field:ident: $value:expr),* $(,)? })) => {{
        let mut request = <proto::admin::$request>::default();
        let fields = &mut request;
        $(fields.$field = $value;)*
        match $site.admin().await.$method(request).await.map(tonic::Response::into_inner) {
            Ok(mut response) => response.error.take().map_or(Ok(response), |it| Err(it.message)),
            Err(status) => Err(status.to_string()),
        }
    }};
}

/// Nothing is offloaded until a test lowers `tier.local_time`.
pub(super) fn plan(brokers: u64, url: &str) -> ClusterBuilder {
    Cluster::of(brokers)
        .set("tier.url", url)
        .set("backup.keep", "1s")
        .set("log.retention_grace", "0s")
}

pub(super) fn number(body: &[u8]) -> u64 {
    body::message(body).expect("an intact body").0
}

/// Checks that these numbers were found, each once, in any order.
#[track_caller]
pub(super) fn assert_all(mut found: Vec<u64>, expected: impl IntoIterator<Item = u64>) {
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter(expected));
}

#[track_caller]
pub(super) fn assert_read_failed(failure: &Failure) {
    assert_eq!(failure.code(), i32::from(v2::Code::InternalServerError), "{failure}");
    assert_has(&failure.to_string(), "tiered storage:");
}

/// It has the tag `t{n % 3}`, the key `k{n % 5}` and the property `n`.
pub(super) fn message(n: u64, bytes: usize) -> v2::Message {
    let mut message = normal_message(TOPIC, Message(n), body::of(Message(n), bytes));
    message.user_properties.insert("n".into(), n.to_string());
    let system = message.system_properties.as_mut().unwrap();
    system.queue_id = (n % QUEUES).try_into().unwrap();
    system.tag = Some(format!("t{}", n % 3));
    system.keys = vec![format!("k{}", n % 5)];
    message
}

/// Pulls a queue from `offset` to its end.
pub(super) async fn pull(rpc: &Rpc, queue: u64, offset: u64) -> Result<Vec<u64>, Failure> {
    let mut route = rpc.query_route(TOPIC).await?.remove(0);
    route.id = queue.try_into().unwrap();
    let end = rpc.query_offset(&route, v2::QueryOffsetPolicy::End).await?;
    let mut offset = offset.cast_signed();
    let mut numbers = Vec::new();
    while offset < end {
        let (messages, next) = rpc.pull("pullers", &route, offset, POLL).await?;
        assert!(next > offset, "queue {queue} looks empty at {offset} of {end}");
        for message in messages {
            let n = number(&message.body);
            let system = message.system_properties.unwrap();
            assert_eq!((n % QUEUES, n / QUEUES), (queue, system.queue_offset().cast_unsigned()));
            numbers.push(n);
        }
        offset = next;
    }
    assert!(numbers.is_sorted(), "{numbers:?}");
    Ok(numbers)
}

/// Checks that the queues end with these messages.
pub(super) async fn pulls(rpc: &Rpc, expected: Range<u64>) {
    let mut found = Vec::new();
    for queue in 0..QUEUES {
        let all =
            async || pull(rpc, queue, expected.start / QUEUES).await.map_err(|it| it.to_string());
        found.extend(eventually("a queue is pulled", CATCH_UP, all).await);
    }
    assert_all(found, expected);
}

impl Site {
    pub(super) async fn rpc(&self) -> Rpc {
        self.cluster.leader().await.0.rpc()
    }

    pub(super) async fn admin(&self) -> AdminClient<Channel> {
        self.rpc().await.admin()
    }

    pub(super) async fn change(&self, change: Change) {
        eventually("a change is made", CATCH_UP, async || {
            call!(self.change(ChangeRequest { change: Some(change.clone()) }))
        })
        .await;
    }

    pub(super) async fn set_local_time(&self, seconds: u64) {
        let key = "tier.local_time".into();
        let value = Some(format!("{seconds}s"));
        let setting = admin::LiveSetting { key, value, ..Default::default() };
        self.change(Change::PutLiveSetting(setting)).await;
        self.until("tier.local_time applies", |it| it.local_time_ms == seconds * 1000).await;
    }

    pub(super) async fn set_retention(&self, topic: &str, ms: u64, bytes: u64) {
        let change = tests::operation::retention(topic, ms, bytes).topic;
        eventually("the retention is set", CATCH_UP, async || {
            call!(self.alter_spec(AlterSpecRequest { topic: change.clone(), update_only: true }))
        })
        .await;
    }

    pub(super) async fn send(&self, numbers: Range<u64>) {
        self.send_all(numbers.map(|n| message(n, 100))).await;
    }

    pub(super) async fn send_all(&self, messages: impl Iterator<Item = v2::Message>) {
        let rpc = self.rpc().await;
        for batch in messages.map(|message| [message]) {
            let send = async || rpc.send(&batch, POLL).await.map_err(|it| it.to_string());
            eventually("a message is stored", CATCH_UP, send).await;
        }
    }

    /// Waits for a status of tiered storage, which lists no topic but `orders`.
    pub(super) async fn until(
        &self,
        condition: &str,
        holds: impl Fn(&admin::TierStatusResponse) -> bool,
    ) -> admin::TierStatusResponse {
        eventually(condition, CATCH_UP, async || {
            let mut status =
                call!(self.tier_status(TierStatusRequest { broker_name: BROKER.into() }))?;
            status.topics.retain(|it| it.topic == TOPIC);
            if holds(&status) {
                return Ok(status);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            Err(format!("{status:?}"))
        })
        .await
    }

    /// Offloads the topic, which has `count` messages. Later ones stay local.
    pub(super) async fn offload(&self, count: u64) -> admin::TopicTierStatus {
        self.set_local_time(1).await;
        let mut status =
            self.until("all is offloaded", |it| it.topics[0].offloaded_messages == count).await;
        self.set_local_time(HOUR.as_secs()).await;
        status.topics.remove(0)
    }

    /// The damaged objects.
    pub(super) async fn verify(&self) -> Result<Vec<admin::DamagedObject>, String> {
        let mut damaged = Vec::new();
        let mut cursor = String::new();
        for _ in 0..100 {
            let page =
                call!(self.verify_tier(VerifyTierRequest {
                    broker_name: BROKER.into(),
                    cursor: cursor
                }))?;
            damaged.extend(page.damaged);
            cursor = page.next;
            if cursor.is_empty() {
                return Ok(damaged);
            }
        }
        panic!("the verification does not end");
    }

    /// Waits until a topic retains this many messages.
    pub(super) async fn retains(&self, topic: &str, count: u64) {
        eventually(&format!("{topic} has {count} messages"), CATCH_UP, async || {
            let queues =
                call!(self.describe_topic(DescribeTopicRequest { topic: topic.into() }))?.queues;
            let found: u64 = queues.iter().map(|it| it.max_offset - it.min_offset).sum();
            (found == count).then_some(()).ok_or(format!("{queues:?}"))
        })
        .await;
    }

    /// Receives exactly these messages with this attempt, and acknowledges none.
    pub(super) async fn receives(
        &self,
        group: &str,
        expected: impl IntoIterator<Item = u64>,
        attempt: u32,
    ) -> Vec<Delivery> {
        let expected = Vec::from_iter(expected);
        let mut consumer = self.cluster.consumer(group, TOPIC);
        let mut all = Vec::new();
        eventually(&format!("{group} receives {}", expected.len()), CATCH_UP, async || {
            all.extend(consumer.receive(BATCH, HOUR, POLL).await.map_err(|it| it.to_string())?);
            (all.len() >= expected.len()).then_some(()).ok_or(format!("{} messages", all.len()))
        })
        .await;
        assert_all(all.iter().map(|it| number(&it.raw.body)).collect(), expected);
        all.iter().for_each(|it| assert_eq!(it.attempt, attempt, "at {}", it.place));
        all
    }

    /// Checks that the topic has exactly these messages, and that its objects are intact.
    pub(super) async fn replays(&self, expected: Range<u64>) {
        self.retains(TOPIC, expected.end - expected.start).await;
        pulls(&self.rpc().await, expected.clone()).await;
        self.receives(&format!("replay-{}", self.cluster.ledger.now()), expected, 1).await;
        assert_eq!(self.verify().await, Ok(Vec::new()));
    }
}
