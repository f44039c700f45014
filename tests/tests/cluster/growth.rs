//! Adding and removing broker groups: settings and topics across several of them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jepsen::Outcome;
use proto::admin::change_request::Change;
use proto::admin::error::Fate as Ended;
use proto::admin::operation::Kind;
use proto::admin::query_messages_request::By;
use proto::{admin, hop, v2};
use tests::cluster::{DRAIN, ELECTION};
use tests::node::Node;
use tests::operation;
use tests::rpc::Rpc;
use tests::{Cluster, eventually};

const TOPIC: &str = "orders";

type Admin = admin::admin_client::AdminClient<tonic::transport::Channel>;

/// An admin client for a NameServer, which stores no state.
fn admin(cluster: &Cluster) -> Admin {
    cluster.nameservers[0].rpc().admin()
}

async fn change(cluster: &Cluster, change: Change) -> Option<admin::Error> {
    let request = admin::ChangeRequest { change: Some(change) };
    let response = admin(cluster).change(request).await;
    response.expect("a response").into_inner().error
}

async fn put_topic(cluster: &Cluster, brokers: &[&str], queues: u32) -> Option<admin::Error> {
    let config = admin::TopicConfig {
        topic: TOPIC.into(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    let request = admin::PutTopicRequest {
        config: Some(config),
        broker_names: brokers.iter().map(|name| (*name).to_owned()).collect(),
        ..Default::default()
    };
    let response = admin(cluster).put_topic(request).await;
    response.expect("a response").into_inner().error
}

async fn put_group(cluster: &Cluster, max_attempts: u32) -> Option<admin::Error> {
    let change = admin::GroupSpec {
        group: "audit".into(),
        fifo: Some(true),
        max_attempts: Some(max_attempts),
        ..Default::default()
    };
    let response = admin(cluster).alter_spec(admin::AlterSpecRequest::from(change)).await;
    response.expect("a response").into_inner().error
}

fn quota(messages_per_second: u64) -> Change {
    Change::PutQuota(admin::Quota {
        kind: admin::LimitedKind::Client.into(),
        name: "somebody".into(),
        messages_per_second,
        ..Default::default()
    })
}

fn retire(broker: &str, force: bool) -> Change {
    let topic = TOPIC.to_owned();
    let broker_name = broker.to_owned();
    Change::RetireTopic(admin::RetireTopic { topic, broker_name, force })
}

/// The consumer group `audit` and the quota, as stored in this node's broker group.
async fn settings_at(
    node: &Node,
    name: &str,
) -> (Option<admin::GroupConfig>, Option<admin::Quota>) {
    let name = name.parse().expect("a broker name");
    let mut client = node.rpc().admin();
    let mut request = tonic::Request::new(admin::ListGroupsRequest {});
    hop::mark(request.metadata_mut(), &name);
    let groups = client.list_groups(request).await.expect("it leads").into_inner().groups;
    let mut request = tonic::Request::new(admin::ListQuotasRequest {});
    hop::mark(request.metadata_mut(), &name);
    let quotas = client.list_quotas(request).await.expect("it leads").into_inner().quotas;
    let group = groups.into_iter().find(|group| group.group == "audit");
    (group, quotas.into_iter().find(|quota| quota.name == "somebody"))
}

/// Stores the quota in one broker group, as an access point whose clock is a day ahead would.
async fn put_quota_from_the_future(node: &Node, name: &str) {
    let Change::PutQuota(mut future) = quota(5) else { unreachable!("it is a quota") };
    future.version = proto::clock::wall_now().plus(Duration::from_hours(24)).0;

    let change = Some(Change::PutQuota(future));
    let mut request = tonic::Request::new(admin::ChangeRequest { change });
    hop::mark(request.metadata_mut(), &name.parse().expect("a broker name"));
    let response = node.rpc().admin().change(request).await.expect("it leads");
    assert_eq!(response.into_inner().error, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_is_changed_and_lifted_after_a_change_from_a_clock_that_is_ahead() {
    let cluster = Cluster::of(1).groups(2).start().await;
    put_quota_from_the_future(&cluster.groups[1].leader().await.0, "broker-b").await;

    for (rate, expected) in [(7, Some(7)), (0, None), (9, Some(9))] {
        assert_eq!(change(&cluster, quota(rate)).await, None);
        for (group, name) in cluster.groups.iter().zip(["broker-a", "broker-b"]) {
            let (_, stored) = settings_at(&group.leader().await.0, name).await;
            assert_eq!(stored.map(|quota| quota.messages_per_second), expected, "{name}");
        }
    }
    cluster.finish().await;
}

/// The total number of messages written to a broker group's queues.
async fn written_to(cluster: &Cluster, broker: &str) -> u64 {
    let request = admin::DescribeTopicRequest { topic: TOPIC.into() };
    let response = admin(cluster).describe_topic(request).await.expect("a response");
    let queues = response.into_inner().queues;
    queues.iter().filter(|queue| queue.broker_name == broker).map(|queue| queue.max_offset).sum()
}

/// The broker groups in a route, and the permissions of their queues.
async fn route(cluster: &Cluster) -> BTreeSet<(String, i32)> {
    let route = cluster.nameservers[0].rpc().query_route(TOPIC).await.expect("a route");
    let queue = |queue: v2::MessageQueue| {
        (queue.broker.map(|broker| broker.name).unwrap_or_default(), queue.permission)
    };
    route.into_iter().map(queue).collect()
}

fn entry(name: &str, permission: v2::Permission) -> (String, i32) {
    (name.to_owned(), permission.into())
}

async fn routes_become(cluster: &Cluster, expected: BTreeSet<(String, i32)>) {
    eventually("the route is updated", ELECTION, async || {
        let route = route(cluster).await;
        if route == expected { Ok(()) } else { Err(format!("{route:?}")) }
    })
    .await;
}

/// A new broker group joins a topic, takes part of the load and inherits all settings. The old one
/// is closed, drained and retired. Clients are unaffected.
#[tokio::test(flavor = "multi_thread")]
async fn broker_groups_are_added_and_retired_under_load() {
    let mut cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 2).await;
    assert_eq!(put_group(&cluster, 5).await, None);
    assert_eq!(change(&cluster, quota(1000)).await, None);
    let access = [cluster.nameservers[0].address];
    let producer = tests::Producer::new(&access, TOPIC, &cluster.ledger);
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut senders = tokio::task::JoinSet::new();
    for _ in 0..2 {
        let producer = producer.clone();
        let stopped = stopped.clone();
        senders.spawn(async move {
            while !*stopped.borrow() {
                assert_eq!(producer.send_one().await, Outcome::Done);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
    }

    cluster.add_group(1).await;
    eventually("the new group is known", ELECTION, async || {
        let status = admin(&cluster).cluster_status(admin::ClusterStatusRequest {}).await;
        let groups = status.map_err(|e| e.to_string())?.into_inner().groups;
        if groups.len() == 2 { Ok(()) } else { Err(format!("{groups:?}")) }
    })
    .await;
    assert_eq!(put_topic(&cluster, &["broker-b"], 2).await, None);
    let new = Arc::clone(&cluster.groups[1].nodes[0]);
    let (group, quota) = settings_at(&new, "broker-b").await;
    let (known, limit) = settings_at(&cluster.groups[0].nodes[0], "broker-a").await;
    assert!(group.as_ref().is_some_and(|group| group.fifo && group.max_attempts == 5));
    assert_eq!((group, quota), (known, limit), "it inherits the settings");
    eventually("the new group receives messages", ELECTION, async || {
        let written = written_to(&cluster, "broker-b").await;
        if written > 50 { Ok(()) } else { Err(format!("{written} messages")) }
    })
    .await;

    let both =
        |a| BTreeSet::from([entry("broker-a", a), entry("broker-b", v2::Permission::ReadWrite)]);
    let last =
        change(&cluster, retire("broker-a", false)).await.expect("the queues are still writable");
    assert_eq!(last.fate(), Ended::Rejected, "{last:?}");
    assert_eq!(put_topic(&cluster, &["broker-a"], 0).await, None);
    routes_become(&cluster, both(v2::Permission::Read)).await;
    let closed = written_to(&cluster, "broker-a").await;
    let sent = cluster.ledger.acknowledged();
    eventually("sends continue", ELECTION, async || {
        let more = cluster.ledger.acknowledged() - sent;
        if more > 50 { Ok(()) } else { Err(format!("{more}")) }
    })
    .await;
    assert_eq!(written_to(&cluster, "broker-a").await, closed, "the closed group gets no messages");
    let left = change(&cluster, retire("broker-a", false)).await.expect("messages are unconsumed");
    assert!(left.message.contains(&format!("{closed} messages")), "{left:?}");
    let none = put_topic(&cluster, &["broker-b"], 0).await.expect("no writable group would remain");
    assert_eq!(none.fate(), Ended::Rejected, "{none:?}");

    let mut reader = tests::Consumer::new(&access, "reader", TOPIC, &cluster.ledger);
    let reading = {
        let stopped = stopped.clone();
        tokio::spawn(async move { reader.consume_until(stopped).await })
    };
    eventually("the group is drained and retired", DRAIN, async || {
        match change(&cluster, retire("broker-a", false)).await {
            None => Ok(()),
            Some(error) => Err(error.message),
        }
    })
    .await;
    routes_become(&cluster, BTreeSet::from([entry("broker-b", v2::Permission::ReadWrite)])).await;
    assert_eq!(change(&cluster, retire("broker-a", false)).await, None, "retiring is idempotent");
    let sent = cluster.ledger.acknowledged();
    eventually("sends continue without it", ELECTION, async || {
        let more = cluster.ledger.acknowledged() - sent;
        if more > 50 { Ok(()) } else { Err(format!("{more}")) }
    })
    .await;
    stop.send(true).expect("the tasks are running");
    senders.join_all().await;
    reading.await.expect("the reader succeeds");
    cluster.consumer("reader", TOPIC).receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["reader"]);
    cluster.finish().await;
}

/// While a broker group is down, every request that involves it fails with its name. No response is
/// silently partial or a false "not found", and a retry completes a partial change.
#[tokio::test(flavor = "multi_thread")]
async fn requests_that_need_a_missing_broker_group_name_it() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 2).await;
    assert_eq!(put_group(&cluster, 5).await, None);
    let producer = cluster.producer(TOPIC);
    assert_eq!(producer.send(40, 4).await, 40);
    cluster.groups[1].kill();
    // NameServers time a node out after 15 s, but must remember its broker group.
    eventually("the group's leader times out", Duration::from_secs(30), async || {
        let status = admin(&cluster).cluster_status(admin::ClusterStatusRequest {}).await;
        let groups = status.map_err(|e| e.to_string())?.into_inner().groups;
        let gone = groups.iter().find(|group| group.broker_name == "broker-b");
        match gone.map(|group| group.leader_id) {
            Some(0) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    let fails = |error: Option<admin::Error>, operation: &str| {
        let error =
            error.unwrap_or_else(|| panic!("{operation}: no error, though a group is gone"));
        assert!(error.message.contains("broker-b"), "{operation}: {error:?}");
        assert_eq!(error.fate(), Ended::NotDone, "{operation}: {error:?}");
    };
    let mut client = admin(&cluster);
    let listed = client.list_topics(admin::ListTopicsRequest {}).await.expect("a response");
    fails(listed.into_inner().error, "topics");
    let listed = client.list_groups(admin::ListGroupsRequest {}).await.expect("a response");
    fails(listed.into_inner().error, "consumer groups");
    let request = admin::GroupProgressRequest { group: "audit".into(), topic: String::new() };
    fails(client.group_progress(request).await.expect("a response").into_inner().error, "progress");
    let request = admin::DescribeTopicRequest { topic: TOPIC.into() };
    fails(client.describe_topic(request).await.expect("a response").into_inner().error, "offsets");
    let by = Some(By::Key("key".into()));
    let request = admin::QueryMessagesRequest { topic: TOPIC.into(), by, ..Default::default() };
    fails(client.query_messages(request).await.expect("a response").into_inner().error, "messages");
    let request = admin::ResetOffsets {
        group: "audit".into(),
        topic: TOPIC.into(),
        to: Some(admin::reset_offsets::To::Begin(true)),
        ..Default::default()
    };
    let reset = client
        .apply_operation(admin::ApplyOperationRequest::from(Kind::ResetOffsets(request)))
        .await;
    fails(reset.expect("a response").into_inner().error, "reset");
    fails(put_topic(&cluster, &[], 4).await, "a wider topic");
    let request = admin::DescribeTopicRequest { topic: TOPIC.into() };
    let queues = client.describe_topic(request).await.expect("a response").into_inner().queues;
    assert_eq!(queues.len(), 2, "no partial change");
    fails(put_group(&cluster, 9).await, "a changed consumer group");
    fails(change(&cluster, quota(7)).await, "a quota");
    fails(change(&cluster, Change::DeleteTopic("bills".into())).await, "a topic that may be there");
    let rpc: Rpc = cluster.nameservers[0].rpc();
    let unknown = rpc.query_route("bills").await.expect_err("it may be in the missing group");
    assert_eq!(unknown.code(), i32::from(v2::Code::HaNotAvailable), "{unknown}");
    assert_eq!(rpc.query_route(TOPIC).await.expect("it is known").len(), 4);

    cluster.groups[1].start();
    cluster.groups[1].leader().await;
    assert_eq!(put_group(&cluster, 9).await, None);
    assert_eq!(change(&cluster, quota(7)).await, None);
    let (group, limit) = settings_at(&cluster.groups[0].nodes[0], "broker-a").await;
    assert!(group.as_ref().is_some_and(|group| group.max_attempts == 9 && group.version > 0));
    assert_eq!(limit.as_ref().map(|quota| quota.messages_per_second), Some(7));
    assert_eq!(settings_at(&cluster.groups[1].nodes[0], "broker-b").await, (group, limit));
    assert_eq!(put_topic(&cluster, &[], 4).await, None);
    cluster.finish_with_everything_received(TOPIC, &["reader"]).await;
}

/// Key queries cover all broker groups. Their dead letters are read under one topic name, and are
/// redriven to their original group.
#[tokio::test(flavor = "multi_thread")]
async fn messages_and_dead_letters_of_all_groups_are_found() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 2).await;
    let access = [cluster.nameservers[0].address];
    let rpc = Rpc::new(access[0]);
    let mut ids = Vec::new();
    for n in 0..30 {
        let number = jepsen::Message::new(5000, n);
        let mut message = tests::producer::normal_message(TOPIC, number, "body".into());
        let system = message.system_properties.as_mut().expect("system properties");
        system.keys = vec!["invoice".into()];
        ids.push(system.message_id.clone());
        rpc.send(&[message], tests::rpc::DEADLINE).await.expect("it is stored");
    }
    let find = async |by: By, topic: &str| {
        let topic = topic.to_owned();
        let request = admin::QueryMessagesRequest { topic, by: Some(by), ..Default::default() };
        let response = rpc.admin().query_messages(request).await.expect("a response").into_inner();
        assert_eq!(response.error, None);
        response.messages
    };
    let brokers = |found: &[admin::StoredMessage]| -> BTreeSet<String> {
        found.iter().map(|message| message.broker_name.clone()).collect()
    };
    let both = BTreeSet::from(["broker-a".to_owned(), "broker-b".to_owned()]);
    let keyed = find(By::Key("invoice".into()), TOPIC).await;
    assert_eq!((keyed.len(), brokers(&keyed)), (30, both.clone()));
    assert!(keyed.windows(2).all(|pair| pair[0].stored_ms >= pair[1].stored_ms), "latest first");
    let any = find(By::Any(admin::QueueChoice { queue_id: None }), TOPIC).await;
    assert_eq!(any.len(), 30);
    for id in &ids {
        let found = find(By::MessageId(id.clone()), TOPIC).await;
        let [one] = &found[..] else { panic!("{id} is found {} times", found.len()) };
        let request = admin::TrackMessageRequest {
            topic: TOPIC.into(),
            broker_name: one.broker_name.clone(),
            queue_id: one.queue_id,
            offset: one.offset,
        };
        let track = rpc.admin().track_message(request).await.expect("a response").into_inner();
        assert_eq!(track.error, None);
    }

    let mut dead_lettered = 0;
    let mut worker = tests::Consumer::new(&access, "worker", TOPIC, &cluster.ledger)
        .identifying_by(Arc::new(|_: &v2::Message| None));
    while dead_lettered < ids.len() {
        let poll = Duration::from_secs(5);
        let deliveries = worker.receive(8, Duration::from_secs(30), poll).await.expect("a poll");
        for delivery in deliveries {
            rpc.give_up("worker", TOPIC, delivery.entry()).await.expect("it is dead-lettered");
            dead_lettered += 1;
        }
    }
    let dlq = "%DLQ%worker";
    let dead = find(By::Any(admin::QueueChoice { queue_id: None }), dlq).await;
    assert_eq!((dead.len(), brokers(&dead)), (30, both.clone()));
    eventually("the route leads to the dead letters of both", ELECTION, async || {
        let route = rpc.query_route(dlq).await.map_err(|e| e.to_string())?;
        let names: BTreeSet<_> =
            route.into_iter().filter_map(|queue| queue.broker).map(|broker| broker.name).collect();
        if names == both { Ok(()) } else { Err(format!("{names:?}")) }
    })
    .await;
    let mut dlq_reader = tests::Consumer::new(&access, "undertaker", dlq, &cluster.ledger)
        .identifying_by(Arc::new(|_: &v2::Message| None));
    let mut letters = BTreeSet::new();
    eventually("all dead letters are read", DRAIN, async || {
        let poll = Duration::from_secs(5);
        let deliveries = dlq_reader.receive(32, Duration::from_secs(30), poll).await;
        for delivery in deliveries.map_err(|e| e.to_string())? {
            letters.insert(delivery.id);
        }
        if letters.len() == ids.len() { Ok(()) } else { Err(format!("{}", letters.len())) }
    })
    .await;
    assert_eq!(operation::redrive(&rpc, "worker").await, 30);
    assert_eq!(operation::redrive(&rpc, "worker").await, 0, "each is redriven once");
    assert_eq!(written_to(&cluster, "broker-a").await + written_to(&cluster, "broker-b").await, 60);

    // Two pull consumers with separate offsets each read all broker groups.
    let route = rpc.query_route(TOPIC).await.expect("a route");
    for name in ["first", "second"] {
        let client = Rpc::with_id(access[0], name);
        let mut read = 0;
        for queue in &route {
            let mut next = 0;
            loop {
                let wait = Duration::from_millis(10);
                let (messages, after) = client.pull(name, queue, next, wait).await.expect("a pull");
                if messages.is_empty() {
                    break;
                }
                read += messages.len();
                next = after;
            }
        }
        assert_eq!(read, 30, "{name} reads all but the copies for worker");
    }
    let request = admin::ResetOffsets {
        group: "worker".into(),
        topic: TOPIC.into(),
        to: Some(admin::reset_offsets::To::End(true)),
        ..Default::default()
    };
    assert_eq!(
        operation::queues(operation::apply(&rpc, Kind::ResetOffsets(request)).await).len(),
        4
    );
    let request = admin::GroupProgressRequest { group: "worker".into(), topic: TOPIC.into() };
    let progress = rpc.admin().group_progress(request).await.expect("a response").into_inner();
    assert_eq!((progress.error, progress.queues.len()), (None, 4));
    assert!(progress.queues.iter().all(|queue| queue.ready + queue.lasting == 0));
    cluster.finish().await;
}
