//! A classic client that finds brokers through routes and sends the Java client's requests.

mod producing;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use proto::remoting::Frame;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;

use super::connections::Connections;
use super::orderly::{LOCK, UNLOCK, is_granted, lock_frame};
use super::{
    HAS_SUBSCRIPTION, HEARTBEAT, MAX_OFFSET, PULL, PULL_NOT_FOUND, PULL_OFFSET_MOVED,
    QUERY_NOT_FOUND, QUERY_OFFSET, UPDATE_OFFSET, malformed, number, records,
};
use crate::client::{Failure, TransactionCheck};
use crate::history::{Message, Queue};

const UPDATE_TOPIC: i32 = 17;
const UNREGISTER: i32 = 35;
const SEND_BACK: i32 = 36;
const ROUTE: i32 = 105;
/// The broker has passed over messages that are not for this consumer group.
const PULL_RETRY_IMMEDIATELY: i32 = 20;
/// Bits of a route's `perm`.
const WRITE: u32 = 2;
const READ: u32 = 4;
const PULL_BATCH: u32 = 32;
/// One second, with the default levels.
const RETRY_DELAY_LEVEL: u32 = 1;

/// The queues of a topic that clients may use.
#[derive(Debug, Default)]
pub(crate) struct Route {
    pub(crate) readable: Vec<Queue>,
    pub(crate) writable: Vec<Queue>,
}

/// The result of a pull.
#[derive(Debug, Default)]
pub(crate) struct Pulled {
    pub(crate) messages: Vec<Message>,
    pub(crate) corrupt: usize,
    pub(crate) next: u64,
    /// Only classic pulls have tickets.
    pub(crate) tickets: BTreeMap<Message, u64>,
}

/// The handles in the response to a send. Each is empty if the message is of another kind.
#[derive(Debug, Default)]
pub(crate) struct Receipt {
    pub(crate) transaction: String,
    pub(crate) recall_handle: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RouteData {
    broker_datas: Vec<BrokerData>,
    queue_datas: Vec<QueueData>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BrokerData {
    broker_name: String,
    broker_addrs: BTreeMap<u64, SocketAddr>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueueData {
    broker_name: String,
    read_queue_nums: u32,
    write_queue_nums: u32,
    perm: u32,
}

#[derive(Debug)]
pub(crate) struct Routed {
    id: String,
    nameserver: SocketAddr,
    /// The address of broker id 0 in each broker group of the latest route.
    masters: BTreeMap<String, SocketAddr>,
    connections: Connections,
    /// The tag expression of its heartbeats and pulls.
    subscription: &'static str,
}

impl Routed {
    pub(crate) fn new(nameserver: SocketAddr, id: &str) -> Self {
        // It joins no producer group, so it gets no checks.
        Self::with_checks(nameserver, id, mpsc::channel(1).0)
    }

    pub(crate) fn with_checks(
        nameserver: SocketAddr,
        id: &str,
        checks: mpsc::Sender<TransactionCheck>,
    ) -> Self {
        let connections = Connections::new(checks);
        Self {
            id: id.to_owned(),
            nameserver,
            masters: BTreeMap::new(),
            connections,
            subscription: "*",
        }
    }

    pub(crate) fn subscribe(&mut self, tags: &'static str) {
        self.subscription = tags;
    }

    pub(crate) fn disconnect(&mut self) {
        *self = Self { subscription: self.subscription, ..Self::new(self.nameserver, &self.id) };
    }

    /// Closes its connections, and asks this NameServer from now on.
    pub(crate) fn reconnect(&mut self, nameserver: SocketAddr) {
        self.nameserver = nameserver;
        self.disconnect();
    }

    pub(crate) async fn route(&mut self, topic: &str) -> Result<Route, Failure> {
        let request = Frame::new(ROUTE).with("topic", topic);
        let response = self.connections.ok(self.nameserver, request).await?;
        let data: RouteData =
            serde_json::from_slice(&response.body).map_err(|_| malformed("route"))?;
        let master = |broker: BrokerData| Some((broker.broker_name, *broker.broker_addrs.get(&0)?));
        self.masters = data.broker_datas.into_iter().filter_map(master).collect();
        let mut route = Route::default();
        for queues in data.queue_datas {
            let queue =
                |id| Queue { topic: topic.to_owned(), broker: queues.broker_name.clone(), id };
            if queues.perm & READ != 0 {
                route.readable.extend((0..queues.read_queue_nums).map(queue));
            }
            if queues.perm & WRITE != 0 {
                route.writable.extend((0..queues.write_queue_nums).map(queue));
            }
        }
        Ok(route)
    }

    /// Registers a push consumer with default settings at every broker group of the route.
    pub(crate) async fn heartbeat(
        &mut self,
        group: &str,
        topic: &str,
        broadcasts: bool,
    ) -> Result<(), Failure> {
        let subscription =
            json!({ "topic": topic, "subString": self.subscription, "subVersion": 1 });
        let consumer = json!({
            "groupName": group,
            "consumeType": "CONSUME_PASSIVELY",
            "consumeFromWhere":
                if broadcasts { "CONSUME_FROM_FIRST_OFFSET" } else { "CONSUME_FROM_LAST_OFFSET" },
            "messageModel": if broadcasts { "BROADCASTING" } else { "CLUSTERING" },
            "subscriptionDataSet": [subscription],
        });
        let body = json!({ "clientID": self.id, "consumerDataSet": [consumer] }).to_string();
        for master in self.masters.values() {
            self.connections.ok(*master, Frame::new(HEARTBEAT).with_body(body.clone())).await?;
        }
        Ok(())
    }

    pub(crate) async fn unregister(&mut self, group: &str) -> Result<(), Failure> {
        for master in self.masters.values() {
            let request =
                Frame::new(UNREGISTER).with("clientID", &self.id).with("consumerGroup", group);
            self.connections.ok(*master, request).await?;
        }
        Ok(())
    }

    pub(crate) async fn pull(
        &mut self,
        group: &str,
        queue: &Queue,
        offset: u64,
    ) -> Result<Pulled, Failure> {
        let request = on_queue(PULL, group, queue)
            .with("queueOffset", offset)
            .with("maxMsgNums", PULL_BATCH)
            .with("sysFlag", HAS_SUBSCRIPTION)
            .with("expressionType", "TAG")
            .with("subscription", self.subscription);
        let empty = [PULL_NOT_FOUND, PULL_RETRY_IMMEDIATELY, PULL_OFFSET_MOVED];
        let response = self.call(queue, request, &empty).await?;
        let (entries, corrupt) = records::read(&response.body);
        let messages = entries.into_iter().map(|entry| entry.id).collect();
        let tickets = records::tickets(&response.body).collect();
        Ok(Pulled {
            messages,
            tickets,
            corrupt: corrupt.len(),
            next: number(&response, "nextBeginOffset")?,
        })
    }

    /// Where a consumer with `CONSUME_FROM_LAST_OFFSET` starts: at the offset that the broker
    /// gives, else at the end of the queue.
    pub(crate) async fn initial_offset(
        &mut self,
        group: &str,
        queue: &Queue,
    ) -> Result<u64, Failure> {
        let mut response =
            self.call(queue, on_queue(QUERY_OFFSET, group, queue), &[QUERY_NOT_FOUND]).await?;
        if response.code == QUERY_NOT_FOUND {
            response = self.call(queue, on_queue(MAX_OFFSET, group, queue), &[]).await?;
        }
        number(&response, "offset")
    }

    pub(crate) async fn commit(
        &mut self,
        group: &str,
        queue: &Queue,
        offset: u64,
    ) -> Result<(), Failure> {
        let request = on_queue(UPDATE_OFFSET, group, queue).with("commitOffset", offset);
        self.call(queue, request, &[]).await.map(drop)
    }

    /// Takes or renews the lock of a queue.
    pub(crate) async fn lock(&mut self, group: &str, queue: &Queue) -> Result<(), Failure> {
        let request = lock_frame(LOCK, group, &self.id, queue);
        if is_granted(&self.call(queue, request, &[]).await?)? {
            Ok(())
        } else {
            Err(Failure::NotDone { code: 0, message: "the queue is locked".into() })
        }
    }

    pub(crate) async fn unlock(&mut self, group: &str, queue: &Queue) -> Result<(), Failure> {
        let request = lock_frame(UNLOCK, group, &self.id, queue);
        self.call(queue, request, &[]).await.map(drop)
    }

    /// Returns a failed message, which becomes a retry or a dead letter.
    pub(crate) async fn send_back(
        &mut self,
        group: &str,
        queue: &Queue,
        ticket: u64,
        max_retries: u32,
    ) -> Result<(), Failure> {
        let request = Frame::new(SEND_BACK)
            .with("group", group)
            .with("bname", &queue.broker)
            .with("offset", ticket)
            .with("delayLevel", RETRY_DELAY_LEVEL)
            .with("maxReconsumeTimes", max_retries);
        self.call(queue, request, &[]).await.map(drop)
    }

    /// Sends the request of Apache's `updateTopic -b BROKER -r QUEUES -w QUEUES`, which carries the
    /// default of each flag that the operator has omitted.
    pub(crate) async fn update_topic(
        &mut self,
        topic: &str,
        broker: &str,
        queues: u32,
    ) -> Result<(), Failure> {
        let request = Frame::new(UPDATE_TOPIC)
            .with("topic", topic)
            .with("readQueueNums", queues)
            .with("writeQueueNums", queues)
            .with("perm", READ | WRITE)
            .with("topicFilterType", "SINGLE_TAG")
            .with("topicSysFlag", 0)
            .with("order", false);

        self.route(topic).await?;
        self.connections.ok(self.master(broker)?, request).await.map(drop)
    }

    async fn call(
        &mut self,
        queue: &Queue,
        request: Frame,
        results: &[i32],
    ) -> Result<Frame, Failure> {
        self.connections.call(self.master(&queue.broker)?, request, results).await
    }

    fn master(&self, broker: &str) -> Result<SocketAddr, Failure> {
        self.masters.get(broker).copied().ok_or_else(|| Failure::NotDone {
            code: 0,
            message: format!("the route has no master for {broker}"),
        })
    }
}

pub(crate) fn retry_topic(group: &str) -> String {
    format!("%RETRY%{group}")
}

fn on_queue(code: i32, group: &str, Queue { topic, broker, id }: &Queue) -> Frame {
    let request = Frame::new(code).with("consumerGroup", group).with("topic", topic);
    request.with("bname", broker).with("queueId", id)
}
