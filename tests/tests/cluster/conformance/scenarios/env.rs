//! The test environment of one library: its topics and groups, and steps that scenarios share.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::admin;
use proto::v2::{Code, MessageType};
use tests::library::{Incoming, Library, Outgoing, Producer, Push, Receipt, Refusal, Simple};
use tests::library::{Subscription, Verdict};
use tests::official::Language;
use tests::{Cluster, eventually};

/// RocketMQ's default for a new topic.
const QUEUES: u32 = 8;
/// Delivery timeout on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// Long enough that nothing is redelivered during a scenario.
pub(super) const INVISIBLE: Duration = Duration::from_secs(120);
pub(super) const BATCH: u32 = 32;

pub(super) struct TestEnv<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) library: Library,
}

impl<'a> TestEnv<'a> {
    pub(super) async fn new(cluster: &'a Cluster, language: Language) -> Self {
        let access_point = cluster.nameservers[0].address.to_string();
        let library = Library::open(language, &access_point, cluster.scratch.path()).await;
        Self { cluster, library }
    }

    /// For a scenario whose refused clients keep using CPU until their process exits.
    pub(super) async fn in_own_process(&self) -> Self {
        Self::new(self.cluster, self.language()).await
    }

    pub(super) fn language(&self) -> Language {
        self.library.language
    }

    pub(super) fn name(&self) -> &'static str {
        self.language().name()
    }

    /// A name that is unique to this library.
    pub(super) fn scoped(&self, name: &str) -> String {
        format!("{}-{name}", self.name())
    }

    pub(super) async fn topic(&self, name: &str, accepts: MessageType) -> String {
        let topic = self.scoped(name);
        self.cluster.topic_of(&topic, QUEUES, accepts).await;
        topic
    }

    pub(super) async fn fifo_group(&self, name: &str) -> String {
        let group = self.scoped(name);
        let config = admin::GroupConfig {
            group: group.clone(),
            fifo: true,
            max_attempts: 17,
            backoff_ms: vec![1_000],
            ..Default::default()
        };
        self.cluster.consumer_group(config).await;
        group
    }

    pub(super) async fn producer(&self, topic: &str) -> Producer<'_> {
        self.library.producer(&[topic], None).await.expect("a producer starts")
    }

    /// A producer whose transaction checker returns `verdict`.
    pub(super) async fn transaction_producer(&self, topic: &str, verdict: Verdict) -> Producer<'_> {
        self.library.producer(&[topic], Some(verdict)).await.expect("a producer starts")
    }

    pub(super) async fn simple(&self, subscription: &Subscription) -> Simple<'_> {
        self.library.simple(subscription).await.expect("a simple consumer starts")
    }

    pub(super) async fn push(&self, subscription: &Subscription) -> Push<'_> {
        self.library.push(subscription).await.expect("a push consumer starts")
    }

    /// Receives and acks until a poll is empty and the lag is 0. Keeps the delivery order.
    pub(super) async fn drain(&self, subscription: &Subscription) -> Vec<Incoming> {
        let consumer = self.simple(subscription).await;
        let messages = self.drain_with(&consumer, subscription).await;
        consumer.close().await.expect("it closes");
        messages
    }

    pub(super) async fn drain_with(
        &self,
        consumer: &Simple<'_>,
        subscription: &Subscription,
    ) -> Vec<Incoming> {
        let start = Instant::now();
        let mut all = Vec::new();
        loop {
            let messages = consumer.receive(BATCH, INVISIBLE).await.expect("a receive succeeds");
            for message in &messages {
                consumer.ack(message).await.expect("an ack succeeds");
            }
            let nothing = messages.is_empty();
            all.extend(messages);
            let left = self.lag(&subscription.group, &subscription.topic).await;
            if nothing && left == 0 {
                return all;
            }
            assert!(
                start.elapsed() < TIMEOUT,
                "{left} messages are left, {} were received",
                all.len()
            );
        }
    }

    /// Waits until a push consumer's group has consumed everything in the topic.
    pub(super) async fn wait_for(&self, push: &Push<'_>, least: usize, group: &str, topic: &str) {
        eventually("everything is consumed", TIMEOUT, async || {
            let left = self.lag(group, topic).await;
            let received = push.received().len();
            if left == 0 && received >= least {
                return Ok(());
            }
            Err(format!("{left} are left, {received} of {least} received"))
        })
        .await;
    }

    /// The group's lag on the topic. If the group does not exist yet, all messages count.
    pub(super) async fn lag(&self, group: &str, topic: &str) -> u64 {
        let (leader, _) = self.cluster.leader().await;
        let describe = admin::DescribeTopicRequest { topic: topic.to_owned() };
        let stored = leader.rpc().admin().describe_topic(describe).await.expect("a response");
        let group = group.to_owned();
        let topic = topic.to_owned();
        let request = admin::GroupProgressRequest { group, topic };
        let progress = leader.rpc().admin().group_progress(request).await.expect("a response");
        let progress = progress.into_inner().queues;
        let left = stored.into_inner().queues.into_iter().map(|queue| {
            match progress.iter().find(|p| p.queue_id == queue.queue_id) {
                Some(progress) => progress.ready + progress.lasting,
                None => queue.max_offset - queue.min_offset,
            }
        });
        left.sum()
    }
}

pub(super) async fn must_send(producer: &Producer<'_>, message: &Outgoing) -> Receipt {
    producer.send(message).await.unwrap_or_else(|why| panic!("{why:?} for {message:?}"))
}

pub(super) async fn send_many(
    producer: &Producer<'_>,
    topic: &str,
    count: usize,
) -> BTreeSet<String> {
    let bodies: Vec<String> = (0..count).map(|n| format!("message {n}")).collect();
    for body in &bodies {
        must_send(producer, &Outgoing::to(topic, body)).await;
    }
    bodies.into_iter().collect()
}

/// The bodies of the messages. Panics on a duplicate.
pub(super) fn unique_bodies(messages: &[Incoming]) -> BTreeSet<String> {
    let mut bodies = BTreeSet::new();
    for message in messages {
        assert!(bodies.insert(message.text().to_owned()), "{} was received twice", message.text());
    }
    bodies
}

/// Asserts that the server refused with this code.
pub(super) fn refused<T: std::fmt::Debug>(case: &str, result: Result<T, Refusal>, expected: Code) {
    match result {
        Err(Refusal::Server { code, .. }) => assert_eq!(code, expected, "{case}"),
        other => panic!("{case}: {expected:?} was expected, not {other:?}"),
    }
}

/// Asserts a refusal by the library, or by the server with this code: libraries differ.
pub(super) fn refused_by_either(case: &str, result: Result<(), Refusal>, expected: Code) {
    match result {
        Err(Refusal::Library { .. }) => {}
        server => refused(case, server, expected),
    }
}

/// Asserts that the library refused without contacting the server.
pub(super) fn refused_by_library<T: std::fmt::Debug>(case: &str, result: Result<T, Refusal>) {
    match result {
        Err(Refusal::Library { .. }) => {}
        other => panic!("{case}: expected a refusal by the library, not {other:?}"),
    }
}

/// Unix milliseconds, as applications see them.
pub(super) fn now_ms() -> u64 {
    proto::clock::wall_now().0
}

pub(super) fn type_name(kind: MessageType) -> String {
    kind.as_str_name().to_lowercase()
}
