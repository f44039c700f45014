//! A classic client that finds brokers through routes and sends the Java client's requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use proto::clock::wall_now;
use proto::remoting::Frame;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;

use super::connections::Connections;
use super::{
    HAS_SUBSCRIPTION, HEARTBEAT, MAX_OFFSET, PRODUCER_GROUP, PULL, PULL_NOT_FOUND,
    PULL_OFFSET_MOVED, QUERY_NOT_FOUND, QUERY_OFFSET, SEND, UPDATE_OFFSET, malformed, number,
    records, text,
};
use crate::client::Failure;
use crate::history::{Message, Queue};

const ROUTE: i32 = 105;
/// Bits of a route's `perm`.
const WRITE: u32 = 2;
const READ: u32 = 4;
const PULL_BATCH: u32 = 32;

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
}

impl Routed {
    pub(crate) fn new(nameserver: SocketAddr, id: &str) -> Self {
        // It sends no transactions, so it gets no checks.
        let connections = Connections::new(mpsc::channel(1).0);
        Self { id: id.to_owned(), nameserver, masters: BTreeMap::new(), connections }
    }

    pub(crate) fn disconnect(&mut self) {
        *self = Self::new(self.nameserver, &self.id);
    }

    pub(crate) async fn route(&mut self, topic: &str) -> Result<Route, Failure> {
        let request = Frame::new(ROUTE).with("topic", topic);
        let response = self.connections.ok(self.nameserver, request).await?;
        let data: RouteData =
            serde_json::from_slice(&response.body).map_err(|_| malformed("route"))?;
        let master = |it: BrokerData| Some((it.broker_name, *it.broker_addrs.get(&0)?));
        self.masters = data.broker_datas.into_iter().filter_map(master).collect();
        let mut route = Route::default();
        for it in data.queue_datas {
            let queue = |id| Queue { topic: topic.to_owned(), broker: it.broker_name.clone(), id };
            if it.perm & READ != 0 {
                route.readable.extend((0..it.read_queue_nums).map(queue));
            }
            if it.perm & WRITE != 0 {
                route.writable.extend((0..it.write_queue_nums).map(queue));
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
        let consumer = json!({
            "groupName": group,
            "consumeType": "CONSUME_PASSIVELY",
            "consumeFromWhere":
                if broadcasts { "CONSUME_FROM_FIRST_OFFSET" } else { "CONSUME_FROM_LAST_OFFSET" },
            "messageModel": if broadcasts { "BROADCASTING" } else { "CLUSTERING" },
            "subscriptionDataSet": [{ "topic": topic, "subString": "*", "subVersion": 1 }],
        });
        let body = json!({ "clientID": self.id, "consumerDataSet": [consumer] }).to_string();
        for master in self.masters.values() {
            self.connections.ok(*master, Frame::new(HEARTBEAT).with_body(body.clone())).await?;
        }
        Ok(())
    }

    pub(crate) async fn send(
        &mut self,
        queue: &Queue,
        id: Message,
        body: Bytes,
    ) -> Result<(), Failure> {
        let request = Frame::new(SEND)
            .with("a", PRODUCER_GROUP)
            .with("b", &queue.topic)
            .with("e", queue.id)
            .with("g", wall_now().0)
            .with("i", text(id, &[]))
            .with("n", &queue.broker);
        self.call(queue, request.with_body(body), &[]).await.map(drop)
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
            .with("subscription", "*");
        let response = self.call(queue, request, &[PULL_NOT_FOUND, PULL_OFFSET_MOVED]).await?;
        let (entries, corrupt) = records::read(&response.body);
        let messages = entries.into_iter().map(|entry| entry.id).collect();
        Ok(Pulled { messages, corrupt: corrupt.len(), next: number(&response, "nextBeginOffset")? })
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

    async fn call(
        &mut self,
        queue: &Queue,
        request: Frame,
        results: &[i32],
    ) -> Result<Frame, Failure> {
        let Some(master) = self.masters.get(&queue.broker) else {
            let message = format!("the route has no master for {}", queue.broker);
            return Err(Failure::NotDone { code: 0, message });
        };
        self.connections.call(*master, request, results).await
    }
}

fn on_queue(code: i32, group: &str, Queue { topic, broker, id }: &Queue) -> Frame {
    let request = Frame::new(code).with("consumerGroup", group).with("topic", topic);
    request.with("bname", broker).with("queueId", id)
}
