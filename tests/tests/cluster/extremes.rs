//! The largest counts and numbers are served or refused, and a panic leaves no process stuck.

use std::time::Duration;

use futures::{StreamExt, stream};
use jepsen::Message;
use proto::{admin, v2};
use tests::cluster::ELECTION;
use tests::producer::normal_message;
use tests::rpc::{Rpc, duration, resource};
use tests::{Cluster, eventually};

const TOPIC: &str = "orders";
const GROUP: &str = "audit";
const QUEUE_LIMIT: u32 = 1_000_000;
const POLL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(60);
const CONCURRENT_SENDS: usize = 64;

async fn send(rpc: &Rpc, queue: u32, tag: &str) {
    let mut message = normal_message(TOPIC, Message::new(1, queue), "m".into());
    let system = message.system_properties.get_or_insert_default();
    system.queue_id = queue.cast_signed();
    system.tag = Some(tag.to_owned());
    rpc.send(&[message], TIMEOUT).await.expect("it is stored");
}

/// A receive that starts at the first queue.
fn poll(tag: &str) -> v2::ReceiveMessageRequest {
    let broker = Some(v2::Broker { name: "broker-a".into(), ..Default::default() });
    let queue = v2::MessageQueue { topic: Some(resource(TOPIC)), broker, ..Default::default() };
    v2::ReceiveMessageRequest {
        group: Some(resource(GROUP)),
        message_queue: Some(queue),
        filter_expression: Some(v2::FilterExpression {
            r#type: v2::FilterType::Tag.into(),
            expression: tag.to_owned(),
        }),
        batch_size: 32,
        invisible_duration: Some(duration(TIMEOUT)),
        ..Default::default()
    }
}

/// Sets a topic in this broker group only, as an access point does. Returns the error, if any.
async fn put(rpc: &Rpc, topic: &str, queues: u32, others: &[u32], version: u64) -> Option<String> {
    let config = admin::TopicConfig {
        topic: topic.to_owned(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    let own = admin::Placement { broker_name: "broker-a".into(), queues };
    let others = others.iter().enumerate().map(|(number, queues)| admin::Placement {
        broker_name: format!("other-{number}"),
        queues: *queues,
    });
    let placement = others.chain([own]).collect();
    let put =
        admin::PutTopicRequest { config: Some(config), placement, version, ..Default::default() };
    let route = admin::UpdateTopicRequest {
        topic: topic.to_owned(),
        read_queues: Some(queues.max(1)),
        write_queues: Some(queues),
        permission: Some(v2::Permission::ReadWrite.into()),
        route: Some(put),
        ..Default::default()
    };
    let parts =
        admin::SpecParts { topic: topic.to_owned(), route: Some(route), ..Default::default() };

    let alter = admin::AlterSpecRequest { parts: Some(parts), ..Default::default() };
    let mut request = tonic::Request::new(alter);
    request.metadata_mut().insert(proto::hop::HOP, "broker-a".parse().expect("ASCII"));
    let response = rpc.admin().alter_spec(request).await.expect("a response").into_inner();
    response.error.map(|error| error.message)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_poll_skips_more_queues_than_fit_one_command() {
    let queues = tests::scaled(600, 66_000);
    let cluster = Cluster::of(1).nameservers(0).start().await;
    cluster.topic(TOPIC, queues).await;
    let group = admin::GroupConfig { group: GROUP.into(), fifo: true, ..Default::default() };
    cluster.consumer_group(group).await;
    let rpc = cluster.nodes[0].rpc();
    let sends = stream::iter(0..queues - 1);
    sends.for_each_concurrent(CONCURRENT_SENDS, |queue| send(&rpc, queue, "other")).await;
    send(&rpc, queues - 1, "wanted").await;

    let found = eventually("the last queue is reached", TIMEOUT, async || {
        let mut found = rpc.receive(poll("wanted"), POLL).await.map_err(|it| it.to_string())?;
        found.pop().ok_or_else(|| "no message".to_owned())
    });
    let system = found.await.system_properties.expect("properties");
    assert_eq!(system.queue_id, queues.cast_signed() - 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_beyond_the_limits_are_refused() {
    let cluster = Cluster::of(1).nameservers(0).start().await;
    let rpc = cluster.leader().await.0.rpc();
    let too_many = Some(format!("more than {QUEUE_LIMIT} queues in this broker group"));

    assert_eq!(put(&rpc, "last", 1, &[], u64::MAX).await, None);
    let stale = put(&rpc, "last", 2, &[], 0).await.expect("no version is higher");
    assert!(stale.contains("version conflict"), "{stale}");
    let hosts = put(&rpc, "wide", 1, &[1; 1025], 0).await.expect("too many hosts");
    assert!(hosts.contains("at most 1024 broker groups"), "{hosts}");
    assert_eq!(put(&rpc, "far", 1, &[u32::MAX], 0).await, too_many);

    assert_eq!(put(&rpc, "large", QUEUE_LIMIT - 1, &[], 0).await, None);
    assert_eq!(put(&rpc, "closed", 0, &[1], 0).await, too_many);
    assert_eq!(put(&rpc, "new", 1, &[], 0).await, too_many);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_under_a_lock_exits_the_leader_and_the_group_fails_over() {
    let cluster = Cluster::of(3).set("fault.hold", "before Pop panic").start().await;
    cluster.topic(TOPIC, 1).await;
    assert_eq!(cluster.producer(TOPIC).send(1, 1).await, 1);
    let (leader, status) = cluster.leader().await;

    // Not retried, since each leader would panic.
    leader.rpc().receive(poll("*"), POLL).await.expect_err("the leader is gone");
    assert_eq!(leader.exit(ELECTION).await.expect("an exit").code(), Some(101));
    assert_eq!(leader.process().panics().len(), 1);

    cluster.leader_after(status.term).await;
    leader.start();
    assert_eq!(cluster.producer(TOPIC).send(1, 1).await, 1);
    cluster.replicas_agree().await;
}
