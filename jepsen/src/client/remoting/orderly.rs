//! Receives and acks of a classic orderly consumer.
//!
//! A receive locks the queue and pulls from the group's offset, an ack commits, and the next
//! receive unlocks. The checkers therefore see the lock as a lease.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use proto::remoting::Frame;
use serde_json::{Value, json};

use super::locks::Lock;
use super::{Remoting, malformed};
use crate::client::Failure;
use crate::client::parameters::RECEIVE_BATCH;
use crate::history::{Delivery, Key, Queue, Response};

pub(super) const LOCK: i32 = 41;
pub(super) const UNLOCK: i32 = 42;
/// Maximum number of locks in doubt that are tracked; older ones expire on the server.
const MAX_IN_DOUBT: usize = 16;

impl Remoting {
    pub(super) async fn receive(
        &mut self,
        at: SocketAddr,
        group: &str,
        key: Key,
        wait_ms: u64,
    ) -> Result<Response, Failure> {
        self.locks.delivered.clear();
        if let Some(lock) = self.locks.held.take() {
            self.change_lock(at, UNLOCK, group, &lock).await?;
        }
        self.lock(at, group, key).await?;
        let from = self.committed(at, group, key).await?.unwrap_or(0);
        let (entries, corrupt) = self.pull(at, (group, key, from), RECEIVE_BATCH, wait_ms).await?;
        let deliveries = entries.into_iter().map(|entry| {
            let handle = self.state.handles.fetch_add(1, Ordering::Relaxed);
            self.locks.delivered.insert(handle, (key, entry.offset));
            Delivery { id: entry.id, offset: Some(entry.offset), key: None, handle, attempt: 1 }
        });
        Ok(Response::Receive { deliveries: deliveries.collect(), corrupt })
    }

    pub(super) async fn ack(
        &mut self,
        at: SocketAddr,
        group: &str,
        handle: u64,
    ) -> Result<Response, Failure> {
        let (key, offset) = self.locks.delivered[&handle];
        self.commit(at, group, key, offset + 1).await.map(|()| Response::Ack {})
    }

    async fn lock(&mut self, at: SocketAddr, group: &str, key: Key) -> Result<(), Failure> {
        self.locks.attempts += 1;
        let lock = Lock { key, number: self.locks.attempts };
        let response = self.change_lock(at, LOCK, group, &lock).await?;
        if is_granted(&response)? {
            self.locks.held = Some(lock);
            return Ok(());
        }
        // The holder may be this client. A lock stays in doubt after the unlock, because its
        // request may still arrive.
        let suspects: Vec<&Lock> =
            self.locks.in_doubt.iter().filter(|lock| lock.key == key).collect();
        if !suspects.is_empty() {
            let suspect = suspects[rand::random_range(0..suspects.len())];
            self.connections.ok(at, self.lock_request(UNLOCK, group, suspect)).await?;
        }
        Err(Failure::NotDone { code: 0, message: "the queue is locked".into() })
    }

    /// The lock is in doubt while the request is in flight, and stays so if it may be held unused.
    async fn change_lock(
        &mut self,
        at: SocketAddr,
        code: i32,
        group: &str,
        lock: &Lock,
    ) -> Result<Frame, Failure> {
        if self.locks.in_doubt.len() > MAX_IN_DOUBT {
            self.locks.in_doubt.pop_front();
        }
        self.locks.in_doubt.push_back(lock.clone());
        let result = self.connections.ok(at, self.lock_request(code, group, lock)).await;
        let never_taken = code == LOCK && !matches!(result, Err(Failure::Unknown { .. }));
        if result.is_ok() || never_taken {
            self.locks.in_doubt.pop_back();
        }
        result
    }

    fn lock_request(&self, code: i32, group: &str, lock: &Lock) -> Frame {
        let client = format!("{}-{}", self.id, lock.number);
        lock_frame(code, group, &client, self.queue(lock.key))
    }
}

pub(super) fn lock_frame(code: i32, group: &str, client: &str, queue: &Queue) -> Frame {
    let body = json!({
        "consumerGroup": group,
        "clientId": client,
        "mqSet": [{ "topic": queue.topic, "brokerName": queue.broker, "queueId": queue.id }],
    });
    Frame::new(code).with_body(body.to_string())
}

pub(super) fn is_granted(response: &Frame) -> Result<bool, Failure> {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let granted = body["lockOKMQSet"].as_array().ok_or_else(|| malformed("lockOKMQSet"))?;
    Ok(!granted.is_empty())
}
