//! A classic client of one broker group, in single frames, that keeps no route.

use proto::remoting::Frame;
use proto::v2::Permission;
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::TOPIC;

pub(super) const PULL_OFFSET_MOVED: i32 = 21;
const QUERY_NOT_FOUND: i32 = 22;
const PERM_WRITE: u32 = 2;

pub(super) struct Client {
    pub(super) connection: Connection,
    broker: String,
    group: String,
}

impl Client {
    /// Connects to the group's leader, once it serves classic clients and has the topic.
    pub(super) async fn of(cluster: &Cluster, broker: &str, group: &str) -> Self {
        let replicas = cluster.groups.iter().find(|it| it.name == broker).expect("a broker group");
        let connection = Connection::open(replicas.leader().await.0.addresses.client).await;
        let mut client = Self { connection, broker: broker.to_owned(), group: group.to_owned() };
        eventually("classic clients are served", ELECTION, async || {
            let response = client.connection.call(client.about(30, 0)).await;
            if response.code == 0 { Ok(()) } else { Err(response.remark) }
        })
        .await;
        client
    }

    pub(super) fn about(&self, code: i32, queue: u32) -> Frame {
        let frame = Frame::new(code).with("bname", &self.broker).with("topic", TOPIC);
        frame.with("consumerGroup", &self.group).with("queueId", queue)
    }

    /// Joins the group as a push consumer with default settings.
    pub(super) async fn join(&mut self, message_model: &str) {
        let consumers = json!([{
            "groupName": self.group,
            "consumeType": "CONSUME_PASSIVELY",
            "messageModel": message_model,
            "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET",
            "subscriptionDataSet": [{ "topic": TOPIC, "subString": "*" }],
        }]);
        let body = json!({ "clientID": "member", "consumerDataSet": consumers });
        self.connection.ok(Frame::new(34).with_body(body.to_string())).await;
        eventually("the leader knows the member", ELECTION, async || {
            let response = self.connection.call(self.about(38, 0)).await;
            if response.code == 0 { Ok(()) } else { Err(response.remark) }
        })
        .await;
    }

    pub(super) async fn try_send(&mut self, queue: u32, body: &str) -> Frame {
        let send = Frame::new(310).with("n", &self.broker).with("b", TOPIC).with("e", queue);
        let send = send.with("i", "UNIQ_KEY\u{1}ID").with_body(format!("<<<{body}>>>"));
        self.connection.call(send).await
    }

    /// Sends `count` messages to each of the queues.
    pub(super) async fn send(&mut self, queues: std::ops::Range<u32>, count: u32, label: &str) {
        for (queue, number) in queues.flat_map(|queue| (0..count).map(move |n| (queue, n))) {
            let sent = self.try_send(queue, &format!("{label}-{queue}-{number}")).await;
            assert_eq!(sent.code, 0, "queue {queue}: {}", sent.remark);
        }
    }

    pub(super) async fn pull(&mut self, queue: u32, offset: u64) -> Frame {
        let pull = self.about(11, queue).with("queueOffset", offset).with("sysFlag", 4);
        self.connection.call(pull.with("maxMsgNums", 1000).with("maxMsgBytes", i32::MAX)).await
    }

    pub(super) async fn commit(&mut self, queue: u32, offset: u64) -> Frame {
        self.connection.call(self.about(15, queue).with("commitOffset", offset)).await
    }

    /// A default consumer's start offset: the group's offset, or else the end.
    pub(super) async fn start_of(&mut self, queue: u32) -> u64 {
        let mut response = self.connection.call(self.about(14, queue)).await;
        if response.code == QUERY_NOT_FOUND {
            response = self.connection.ok(self.about(30, queue)).await;
        }
        number(&response, "offset")
    }

    /// Pulls and commits a queue from where a default consumer starts. Returns the bodies.
    pub(super) async fn consume(&mut self, queue: u32) -> Vec<String> {
        let start = self.start_of(queue).await;
        let pulled = self.pull(queue, start).await;
        assert_eq!(self.commit(queue, number(&pulled, "nextBeginOffset")).await.code, 0);
        bodies(&pulled)
    }

    /// Sends the request of Apache's `updateTopic -b` and `updateTopicPerm -b`.
    pub(super) async fn update_topic(&mut self, read: u32, write: u32, perm: u32) {
        let response = self.try_update_topic(read, write, perm).await;
        assert_eq!(response.code, 0, "{}", response.remark);
    }

    pub(super) async fn try_update_topic(&mut self, read: u32, write: u32, perm: u32) -> Frame {
        let update = Frame::new(17).with("topic", TOPIC).with("perm", perm);
        self.connection.call(update.with("readQueueNums", read).with("writeQueueNums", write)).await
    }
}

pub(super) fn number(response: &Frame, name: &str) -> u64 {
    let field = response.field(name).unwrap_or_else(|| panic!("no {name}: {}", response.remark));
    field.parse().expect("a number")
}

pub(super) fn bodies(pulled: &Frame) -> Vec<String> {
    let records = String::from_utf8_lossy(&pulled.body);
    let body = |before: &str| Some(before.rsplit_once("<<<")?.1.to_owned());
    records.split(">>>").filter_map(body).collect()
}

/// Waits until the NameServer's route has these read counts, write counts and permissions, and its
/// gRPC route as many writable queues. The classic route can be ahead: it asks the leaders.
pub(super) async fn until_route(cluster: &Cluster, expected: &[[u32; 3]]) {
    let mut connection = Connection::open(cluster.nameservers[0].address).await;
    eventually("the route is as expected", ELECTION, async || {
        let route = connection.call(Frame::new(105).with("topic", TOPIC)).await;
        let route: Value = serde_json::from_slice(&route.body).unwrap_or_default();
        let counts = |it: &Value| json!([it["readQueueNums"], it["writeQueueNums"], it["perm"]]);
        let found: Value =
            route["queueDatas"].as_array().into_iter().flatten().map(counts).collect();
        if found == json!(expected) { Ok(()) } else { Err(found.to_string()) }
    })
    .await;
    let open = expected.iter().filter(|[_, _, perm]| perm & PERM_WRITE != 0);
    let writable: usize = open.map(|[_, write, _]| *write as usize).sum();
    eventually("the gRPC route is as expected", ELECTION, async || {
        let route = cluster.nameservers[0].rpc().query_route(TOPIC).await.expect("a route");
        let found = route.iter().filter(|it| it.permission() == Permission::ReadWrite);
        if found.count() == writable { Ok(()) } else { Err(format!("{route:?}")) }
    })
    .await;
}
