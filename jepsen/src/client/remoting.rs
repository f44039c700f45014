//! Performs a history's operations over the classic remoting protocol.

mod connections;
mod locks;
mod orderly;
mod records;
mod resubscribe;
#[cfg(feature = "suite")]
pub(crate) mod routed;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use parking_lot::Mutex;
use proto::clock::wall_now;
use proto::remoting::{Frame, Ticket, properties};
use serde_json::json;
use tokio::sync::mpsc;

use self::connections::{Connections, not_applied};
use self::locks::Locks;
use super::listener::TransactionCheck;
use super::message::id_of;
use super::outcome::Failure;
use super::parameters::{READERS, body_of};
use crate::history::{Call, Entry, Key, Message, Plan, Queue, Resolution, Response};

const PULL: i32 = 11;
const QUERY_MESSAGE: i32 = 12;
const QUERY_OFFSET: i32 = 14;
const UPDATE_OFFSET: i32 = 15;
const MAX_OFFSET: i32 = 30;
const MIN_OFFSET: i32 = 31;
const HEARTBEAT: i32 = 34;
const END_TRANSACTION: i32 = 37;
const SEND: i32 = 310;
const SEND_BATCH: i32 = 320;

const PULL_NOT_FOUND: i32 = 19;
const PULL_OFFSET_MOVED: i32 = 21;
const QUERY_NOT_FOUND: i32 = 22;

/// Bits of a pull's sysFlag.
const MAY_SUSPEND: i32 = 2;
const HAS_SUBSCRIPTION: i32 = 4;
/// Values of a transaction's sysFlag.
const PREPARED: i32 = 4;
const COMMIT: i32 = 8;
const ROLLBACK: i32 = 12;

/// The probability that a poll at the end of a queue changes its subscription, and how long it then
/// waits.
const RESUBSCRIBE_PROBABILITY: f64 = 0.3;
const POLL_WAIT_MS: u64 = 200;

const PRODUCER_GROUP: &str = "tellers";
/// For the producer that waits for transaction checks.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// State shared by the remoting clients of a run.
#[derive(Debug)]
pub struct RemotingState {
    keys: Vec<Queue>,
    /// Gets the transaction checks that arrive on any connection.
    checks: mpsc::Sender<TransactionCheck>,
    /// The queue and the ticket of each acknowledged half message.
    halves: Mutex<BTreeMap<Message, (Key, u64)>>,
    /// Numbers deliveries and clients.
    handles: AtomicU64,
    /// All clients send over these, so their sends are pipelined like those of one process.
    sends: Connections,
}

impl RemotingState {
    #[must_use]
    pub fn new(plan: &Plan, checks: mpsc::Sender<TransactionCheck>) -> Arc<Self> {
        let sends = Connections::new(checks.clone());
        Arc::new(Self {
            keys: plan.keys.clone(),
            checks,
            halves: Mutex::default(),
            handles: AtomicU64::new(0),
            sends,
        })
    }
}

/// One classic client. It never repeats a request.
#[derive(Debug)]
pub struct Remoting {
    state: Arc<RemotingState>,
    id: String,
    connections: Connections,
    locks: Locks,
    number: u64,
    /// The version of its latest subscription.
    subscriptions: u64,
}

impl Remoting {
    #[must_use]
    pub fn new(state: &Arc<RemotingState>, id: &str) -> Self {
        let connections = Connections::new(state.checks.clone());
        let number = state.handles.fetch_add(1, Ordering::Relaxed);
        Self {
            state: Arc::clone(state),
            id: id.to_owned(),
            connections,
            locks: Locks::default(),
            number,
            subscriptions: 0,
        }
    }

    /// Makes one call at this access point. A poll reads at most `batch` messages.
    pub(super) async fn perform(
        &mut self,
        at: SocketAddr,
        call: &Call,
        batch: i32,
    ) -> Result<Response, Failure> {
        match call {
            Call::Send { key, ids, message_group, deliver_at: None } => {
                self.send(at, *key, ids, message_group.as_deref()).await
            }
            Call::Poll { key, from, group } => {
                let place = (group.as_deref().unwrap_or(READERS), *key, from.unwrap_or(0));
                let (mut entries, mut corrupt) = self.pull(at, place, batch, 0).await?;
                if entries.is_empty()
                    && corrupt.is_empty()
                    && group.is_none()
                    && rand::random_bool(RESUBSCRIBE_PROBABILITY)
                {
                    let next = self.resubscribe(at, *key, place.2).await?;
                    (entries, corrupt) =
                        self.pull(at, (READERS, *key, next), batch, POLL_WAIT_MS).await?;
                }
                Ok(Response::Poll { entries, corrupt })
            }
            Call::MaxOffset { key } => {
                let response = self.connections.ok(at, self.on_queue(MAX_OFFSET, *key)).await?;
                Ok(Response::MaxOffset { offset: number(&response, "offset")? })
            }
            Call::MinOffset { key } => {
                let response = self.connections.ok(at, self.on_queue(MIN_OFFSET, *key)).await?;
                Ok(Response::MinOffset { offset: number(&response, "offset")? })
            }
            Call::Lookup { key, id } => self.lookup(at, *key, *id).await,
            Call::Commit { group, key, offset } => {
                self.commit(at, group, *key, *offset).await.map(|()| Response::Commit {})
            }
            Call::Query { group, key } => {
                Ok(Response::Query { offset: self.committed(at, group, *key).await? })
            }
            Call::Receive { group, key, wait_ms, .. } => {
                // A failed receive delivers no message, whichever of its requests were applied.
                self.receive(at, group, *key, *wait_ms).await.map_err(not_applied)
            }
            Call::Ack { group, handle, .. } => self.ack(at, group, *handle).await,
            Call::Prepare { tx, key, .. } => self.prepare(at, *key, *tx).await,
            Call::End { tx, resolution } => {
                let half = self.state.halves.lock().get(tx).copied();
                let (key, ticket) = half.expect("its half message was acknowledged");
                let request = self.on_queue(END_TRANSACTION, key).with("commitLogOffset", ticket);
                self.end(at, request.with("msgId", id_of(*tx)), *resolution).await?;
                Ok(Response::End {})
            }
            other => Err(Failure::Rejected {
                code: 0,
                message: format!("{} is not implemented over remoting", other.name()),
            }),
        }
    }

    /// Responds to a transaction check.
    pub async fn answer_check(
        &mut self,
        at: SocketAddr,
        check: &TransactionCheck,
        resolution: Resolution,
    ) -> Result<(), Failure> {
        let request = Frame::new(END_TRANSACTION)
            .with("commitLogOffset", &check.transaction)
            .with("msgId", &check.message_id)
            .with("fromTransactionCheck", true);
        self.end(at, request, resolution).await
    }

    /// Stays in the producer group, trying the access points in turn, so that checks have a
    /// receiver after the senders have stopped. Returns when the channel for checks is closed.
    pub async fn listen(self, points: Vec<SocketAddr>) {
        let producers = json!([{ "groupName": PRODUCER_GROUP }]);
        let body = json!({ "clientID": self.id, "producerDataSet": producers }).to_string();
        let mut nth = 0;
        while !self.state.checks.is_closed() {
            let heartbeat = Frame::new(HEARTBEAT).with_body(body.clone());
            if self.connections.ok(points[nth % points.len()], heartbeat).await.is_err() {
                nth += 1;
            }
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    fn queue(&self, key: Key) -> &Queue {
        &self.state.keys[key as usize]
    }

    fn on_queue(&self, code: i32, key: Key) -> Frame {
        let Queue { topic, broker, id } = self.queue(key);
        Frame::new(code).with("topic", topic).with("bname", broker).with("queueId", id)
    }

    /// The header of a send, whose fields have one letter.
    fn sending(&self, code: i32, key: Key) -> Frame {
        let Queue { topic, broker, id } = self.queue(key);
        let request = Frame::new(code).with("a", PRODUCER_GROUP).with("b", topic).with("e", id);
        request.with("g", wall_now().0).with("n", broker)
    }

    async fn send(
        &mut self,
        at: SocketAddr,
        key: Key,
        ids: &[Message],
        message_group: Option<&str>,
    ) -> Result<Response, Failure> {
        let sharding = [(properties::SHARDING_KEY, message_group.unwrap_or_default())];
        let request = match ids {
            [id] => self.sending(SEND, key).with("i", text(*id, &sharding)).with_body(body_of(*id)),
            _ => self.sending(SEND_BATCH, key).with_body(batch(ids, &sharding)),
        };
        let first = number(&self.state.sends.ok(at, request).await?, "queueOffset")?;
        Ok(Response::Send { offsets: (first..).take(ids.len()).collect() })
    }

    /// The messages from an offset on, and descriptions of those that are corrupt.
    async fn pull(
        &mut self,
        at: SocketAddr,
        (group, key, from): (&str, Key, u64),
        batch: i32,
        wait_ms: u64,
    ) -> Result<(Vec<Entry>, Vec<String>), Failure> {
        let request = self
            .on_queue(PULL, key)
            .with("consumerGroup", group)
            .with("queueOffset", from)
            .with("maxMsgNums", batch)
            .with("sysFlag", HAS_SUBSCRIPTION | MAY_SUSPEND)
            .with("suspendTimeoutMillis", wait_ms)
            .with("expressionType", "TAG")
            .with("subscription", "*");
        let empty = [PULL_NOT_FOUND, PULL_OFFSET_MOVED];
        Ok(records::read(&self.connections.call(at, request, &empty).await?.body))
    }

    async fn lookup(&mut self, at: SocketAddr, key: Key, id: Message) -> Result<Response, Failure> {
        let by_id = !id.count().is_multiple_of(2);
        let request = self
            .on_queue(QUERY_MESSAGE, key)
            .with("key", if by_id { id_of(id) } else { id.to_string() })
            .with("_UNIQUE_KEY_QUERY", by_id)
            .with("maxNum", 1)
            .with("beginTimestamp", 0)
            .with("endTimestamp", i64::MAX);
        let response = self.connections.call(at, request, &[QUERY_NOT_FOUND]).await?;
        let found = records::read(&response.body).0.into_iter().find(|entry| entry.id == id);
        Ok(Response::Lookup { offset: found.map(|entry| entry.offset) })
    }

    /// Commits as a member of the group: an admin tool's commit would replace a reset.
    async fn commit(
        &mut self,
        at: SocketAddr,
        group: &str,
        key: Key,
        offset: u64,
    ) -> Result<(), Failure> {
        let body = json!({ "clientID": self.id, "consumerDataSet": [{ "groupName": group }] });
        let heartbeat = Frame::new(HEARTBEAT).with_body(body.to_string());
        let request = self.on_queue(UPDATE_OFFSET, key).with("consumerGroup", group);
        self.connections.as_member(at, heartbeat, request.with("commitOffset", offset)).await
    }

    async fn committed(
        &mut self,
        at: SocketAddr,
        group: &str,
        key: Key,
    ) -> Result<Option<u64>, Failure> {
        let request = self.on_queue(QUERY_OFFSET, key).with("consumerGroup", group);
        let request = request.with("setZeroIfNotFound", false);
        let response = self.connections.call(at, request, &[QUERY_NOT_FOUND]).await?;
        (response.code != QUERY_NOT_FOUND).then(|| number(&response, "offset")).transpose()
    }

    async fn prepare(
        &mut self,
        at: SocketAddr,
        key: Key,
        tx: Message,
    ) -> Result<Response, Failure> {
        let half =
            [(properties::TRANSACTION, "true"), (properties::PRODUCER_GROUP, PRODUCER_GROUP)];
        let request = self.sending(SEND, key).with("f", PREPARED).with("i", text(tx, &half));
        let response = self.connections.ok(at, request.with_body(body_of(tx))).await?;
        let ticket = response.field("msgId").and_then(Ticket::bits_in);
        let ticket = ticket.ok_or_else(|| malformed("msgId"))?;
        self.state.halves.lock().insert(tx, (key, ticket));
        Ok(Response::Prepare {})
    }

    /// Real clients send this one-way. A response gives the checkers more information.
    async fn end(
        &mut self,
        at: SocketAddr,
        request: Frame,
        resolution: Resolution,
    ) -> Result<(), Failure> {
        self.connections.ok(at, with_resolution(request, resolution)).await.map(drop)
    }
}

fn with_resolution(request: Frame, resolution: Resolution) -> Frame {
    let verdict = match resolution {
        Resolution::Commit => COMMIT,
        Resolution::Rollback => ROLLBACK,
        Resolution::Undecided => 0,
    };
    request.with("producerGroup", PRODUCER_GROUP).with("commitOrRollback", verdict)
}

/// The properties of a message.
fn text(id: Message, more: &[(&str, &str)]) -> String {
    let mut text = String::new();
    properties::push(&mut text, properties::UNIQ_KEY, &id_of(id));
    properties::push(&mut text, properties::KEYS, &id.to_string());
    for (name, value) in more {
        properties::push(&mut text, name, value);
    }
    text
}

/// The body of a batch: see [`proto::remoting::send::Envelope::batch`].
fn batch(ids: &[Message], more: &[(&str, &str)]) -> Bytes {
    let mut out = Vec::new();
    for id in ids {
        push_to_batch(&mut out, &body_of(*id), &text(*id, more));
    }
    out.into()
}

fn push_to_batch(out: &mut Vec<u8>, body: &[u8], text: &str) {
    const FIXED_BYTES: u32 = 22;
    let body_length = u32::try_from(body.len()).expect("a small body");
    let text_length = u16::try_from(text.len()).expect("few properties");
    out.put_u32(FIXED_BYTES + body_length + u32::from(text_length));
    // Magic, CRC and flag.
    out.put_bytes(0, 12);
    out.put_u32(body_length);
    out.put_slice(body);
    out.put_u16(text_length);
    out.put_slice(text.as_bytes());
}

fn number(response: &Frame, field: &str) -> Result<u64, Failure> {
    response.field(field).and_then(|text| text.parse().ok()).ok_or_else(|| malformed(field))
}

fn malformed(field: &str) -> Failure {
    Failure::Unknown { code: 0, message: format!("the response has no valid {field}") }
}
