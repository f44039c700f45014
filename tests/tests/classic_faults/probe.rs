//! Checks queue locks and committed offsets while faults happen, as another client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::classic::Connection;

use crate::load::{CONSUMERS, Load};

const QUERY_OFFSET: i32 = 14;
const LOCK_QUEUES: i32 = 41;
const UNLOCK_QUEUES: i32 = 42;
const OFFSET_NOT_FOUND: i32 = 22;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Queue {
    pub(crate) topic: String,
    pub(crate) broker: String,
    pub(crate) id: u32,
}

#[derive(Debug)]
pub(crate) struct Probe {
    connection: Connection,
    loads: Arc<[Load]>,
    queues: Vec<Queue>,
    /// By consumer and queue.
    committed: BTreeMap<(&'static str, Queue), u64>,
    /// Each time that an offset went back: the consumer, the queue, from where and to where.
    rewinds: Vec<(&'static str, Queue, u64, u64)>,
    refusals: usize,
}

impl Probe {
    /// The orderly consumers must hold all `queues` by now.
    pub(crate) async fn open(
        access_point: SocketAddr,
        loads: Arc<[Load]>,
        queues: Vec<Queue>,
    ) -> Self {
        let connection = Connection::open(access_point).await;
        Self {
            connection,
            loads,
            queues,
            committed: BTreeMap::new(),
            rewinds: Vec::new(),
            refusals: 0,
        }
    }

    pub(crate) async fn check(&mut self) {
        for queue in self.queues.clone() {
            self.check_lock(&queue).await;
            for consumer in CONSUMERS {
                self.read_offset(consumer, &queue).await;
            }
        }
    }

    /// Whether there was anything to check: locks were refused, and every offset has advanced.
    pub(crate) fn has_evidence(&self) -> Result<(), String> {
        let advanced = self.committed.values().filter(|offset| **offset > 0).count();
        let has_evidence = self.refusals > 0 && advanced == self.queues.len() * CONSUMERS.len();
        if has_evidence {
            Ok(())
        } else {
            Err(format!("{} refusals, offsets {:?}", self.refusals, self.committed))
        }
    }

    /// An offset goes back only if its consumer asks for that. A client does so when its commit
    /// timer loses a race with a pull that carries a newer offset.
    pub(crate) fn assert_no_offset_was_lost(&self, load: &Load) {
        let histories = load.histories();
        for (consumer, queue, from, to) in self.rewinds.iter().filter(|it| it.1.topic == load.topic)
        {
            assert!(
                histories[consumer].commits.contains(&(queue.broker.clone(), queue.id, *to)),
                "{consumer} went back from {from} to {to} in {queue:?}"
            );
        }
    }

    /// The lock must be refused, unless its holder has given the queue up. A consumer does that for
    /// a moment when a broker forces a rebalance on it.
    async fn check_lock(&mut self, queue: &Queue) {
        let response = self.connection.try_call(lock_request(LOCK_QUEUES, queue)).await;
        let Some(response) = response.filter(|response| response.code == 0) else { return };

        let granted: Value = serde_json::from_slice(&response.body).expect("JSON");
        if granted["lockOKMQSet"] == json!([]) {
            self.refusals += 1;
            return;
        }

        assert!(self.is_released(queue), "{queue:?} has two orderly holders");
        eprintln!("the probe locked {queue:?}, which its consumer had unlocked");

        // If this fails, the next check is granted the lock again, and repeats it.
        self.connection.try_call(lock_request(UNLOCK_QUEUES, queue)).await;
    }

    fn is_released(&self, queue: &Queue) -> bool {
        let load = self.loads.iter().find(|load| load.topic == queue.topic).expect("a load");
        load.histories()["orderly"].released.contains(&(queue.broker.clone(), queue.id))
    }

    async fn read_offset(&mut self, consumer: &'static str, queue: &Queue) {
        let request = Frame::new(QUERY_OFFSET)
            .with("consumerGroup", format!("{}-{consumer}", queue.topic))
            .with("topic", &queue.topic)
            .with("bname", &queue.broker)
            .with("queueId", queue.id);
        let Some(response) = self.connection.try_call(request).await else { return };
        let offset = match response.code {
            OFFSET_NOT_FOUND => 0,
            _ => response.field("offset").and_then(|it| it.parse().ok()).expect("an offset"),
        };
        let before = self.committed.insert((consumer, queue.clone()), offset).unwrap_or(0);
        if offset < before {
            self.rewinds.push((consumer, queue.clone(), before, offset));
        }
    }
}

/// A lock or unlock request of another member of the orderly consumer group.
fn lock_request(code: i32, queue: &Queue) -> Frame {
    let body = json!({
        "consumerGroup": format!("{}-orderly", queue.topic),
        "clientId": "rival",
        "mqSet": [{ "topic": queue.topic, "brokerName": queue.broker, "queueId": queue.id }],
    });
    Frame::new(code).with_body(body.to_string())
}
