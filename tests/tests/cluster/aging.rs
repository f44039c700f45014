//! Long uptime: removal of retry and dead-letter topics, timed flushes, and offset message ids.

use std::collections::BTreeSet;
use std::fs;

use futures::{StreamExt as _, stream};
use proto::admin::{self, change_request::Change};
use proto::remoting::{Frame, Ticket};
use proto::v2;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use crate::remoting::messages::records;
use crate::remoting::{of_queue, open_served, pull, send, send_back};

const TOPIC: &str = "orders";
const DAY_SECONDS: u64 = 24 * 3600;

/// A cluster whose log time the test moves forward.
struct Aging {
    cluster: Cluster,
    clock: Scratch,
}

impl Aging {
    async fn start(plan: ClusterBuilder) -> Self {
        let clock = Scratch::new();
        let file = clock.path().join("shift");
        fs::write(&file, "0").unwrap();
        let plan = plan.set("fault.time_shift", file.to_str().unwrap());
        let cluster = plan.start().await;
        cluster.topic(TOPIC, 1).await;
        Self { cluster, clock }
    }

    fn shift_to(&self, seconds: u64) {
        let next = self.clock.path().join("next");
        fs::write(&next, seconds.to_string()).unwrap();
        fs::rename(next, self.clock.path().join("shift")).unwrap();
        for node in &self.cluster.nodes {
            let pid = i32::try_from(node.process().pid().unwrap()).unwrap();
            kill_process(Pid::from_raw(pid).unwrap(), Signal::USR1).unwrap();
        }
    }

    /// Waits for these topics, while log time runs fast from that day on.
    async fn has_topics(&self, day: u64, expected: &[&str]) {
        let mut seconds = day * DAY_SECONDS;
        eventually("the topics are as expected", CATCH_UP, async || {
            seconds += 60;
            self.shift_to(seconds);
            let mut admin = self.cluster.leader().await.0.rpc().admin();
            let listed = admin.list_topics(admin::ListTopicsRequest {}).await.unwrap().into_inner();
            let names: BTreeSet<_> =
                listed.topics.into_iter().map(|topic| topic.config.unwrap().topic).collect();
            if names.iter().eq(expected) { Ok(()) } else { Err(format!("{names:?}")) }
        })
        .await;
    }
}

async fn change(cluster: &Cluster, change: Change) {
    let request = admin::ChangeRequest { change: Some(change) };
    let response = cluster.leader().await.0.rpc().admin().change(request).await.unwrap();
    assert_eq!(response.into_inner().error, None);
}

async fn send_one(connection: &mut Connection, topic: &str) -> u64 {
    Ticket::bits_in(&connection.ok(send(topic, topic)).await.fields["msgId"]).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topics_of_a_deleted_consumer_group_go_once_they_are_empty() {
    // The dead letters would otherwise stay until they are discarded.
    let aging = Aging::start(Cluster::of(3).set("log.expire_unread", "true")).await;
    let mut connection = open_served(aging.cluster.nameservers[0].address).await;
    let ticket = send_one(&mut connection, TOPIC).await;
    for (group, delay_level) in [("dead", -1), ("kept", -1), ("read", -1), ("retried", 1)] {
        connection.ok(send_back(ticket).with("group", group).with("delayLevel", delay_level)).await;
        connection.ok(of_queue(15).with("consumerGroup", group).with("commitOffset", 1)).await;
    }
    for group in ["dead", "read", "retried"] {
        change(&aging.cluster, Change::DeleteGroup(group.into())).await;
    }
    eventually("the retry is due", CATCH_UP, async || {
        let response = connection.call(pull(0).with("topic", "%RETRY%retried")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;

    // Retries are kept for three days, and dead letters for seven.
    let letters = ["%DLQ%dead", "%DLQ%kept", "%DLQ%read"];
    let retries = ["%RETRY%dead", "%RETRY%kept", "%RETRY%read"];
    aging.has_topics(4, &[&letters[..], &retries, &[TOPIC]].concat()).await;
    let unread = connection.ok(pull(0).with("topic", "%DLQ%dead")).await;
    assert_eq!(records(unread.body).len(), 1);

    // A consumer that assigns queues itself pulls without a subscription.
    let (leader, _) = aging.cluster.leader().await;
    let mut reader = Connection::open(leader.addresses.client).await;
    let heartbeat =
        json!({ "clientID": "reader", "consumerDataSet": [{ "groupName": "monitor" }] });
    reader.ok(Frame::new(34).with_body(heartbeat.to_string())).await;
    reader.ok(pull(0).with("consumerGroup", "monitor").with("topic", "%DLQ%read")).await;
    aging.has_topics(8, &["%DLQ%kept", "%DLQ%read", "%RETRY%kept", TOPIC]).await;
    drop(reader);
    aging.has_topics(9, &["%DLQ%kept", "%RETRY%kept", TOPIC]).await;
    aging.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_replica_flushes_its_state() {
    let aging = Aging::start(Cluster::of(3)).await;
    let tables = |node: &tests::node::Node| {
        let files = fs::read_dir(node.directory().join("state")).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|it| it == "sst")).collect::<BTreeSet<_>>()
    };

    // A replica flushes when it applies its first entries, which must not include the message.
    aging.cluster.replicas_agree().await;
    aging.cluster.producer(TOPIC).send(1, 1).await;
    aging.cluster.replicas_agree().await;

    let before: Vec<_> = aging.cluster.nodes.iter().map(|node| tables(node)).collect();
    aging.shift_to(600);
    for (node, before) in aging.cluster.nodes.iter().zip(before) {
        eventually("the state has a new table file", CATCH_UP, async || {
            if tables(node).is_subset(&before) { Err(format!("{before:?}")) } else { Ok(()) }
        })
        .await;
    }
    aging.cluster.finish().await;
}

/// Creates and deletes topics, so that the id of the next has the low 14 bits of the last.
async fn wrap_topic_ids(cluster: &Cluster) {
    let admin = cluster.nodes[0].rpc().admin();
    let churn = |number: u32| {
        let mut admin = admin.clone();
        async move {
            let topic = format!("churn-{number}");
            let config = admin::TopicConfig {
                topic: topic.clone(),
                queues: 1,
                permission: v2::Permission::ReadWrite.into(),
                accepts: vec![v2::MessageType::Normal.into()],
            };
            let put = admin::PutTopicRequest { config: Some(config), ..Default::default() };
            assert_eq!(admin.put_topic(put).await.unwrap().into_inner().error, None);
            let delete = admin::ChangeRequest { change: Some(Change::DeleteTopic(topic)) };
            assert_eq!(admin.change(delete).await.unwrap().into_inner().error, None);
        }
    };
    stream::iter(1..1 << 14).for_each_concurrent(64, churn).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_id_never_yields_the_message_of_a_later_topic() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut connection = open_served(cluster.nameservers[0].address).await;
    let first = send_one(&mut connection, TOPIC).await;
    wrap_topic_ids(&cluster).await;
    cluster.topic("later", 1).await;
    // On a slow machine, the first connection has reached its idle timeout by now.
    let mut connection = open_served(cluster.nameservers[0].address).await;
    let later = send_one(&mut connection, "later").await;

    let view = |ticket: u64| Frame::new(33).with("offset", ticket);
    for (ticket, topic) in [(first, TOPIC), (later, "later")] {
        assert_eq!(records(connection.ok(view(ticket)).await.body)[0].body, topic);
    }
    change(&cluster, Change::DeleteTopic(TOPIC.into())).await;
    let missing = connection.call(view(first)).await;
    assert!(missing.remark.contains("no message has this id"), "{missing:?}");

    assert_eq!(records(connection.ok(pull(0).with("topic", "later")).await.body).len(), 1);
    connection.ok(send_back(later)).await;
    let letters = connection.ok(pull(0).with("topic", "%DLQ%billing")).await;
    assert_eq!(records(letters.body)[0].body, "later");
    cluster.finish().await;
}
