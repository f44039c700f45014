//! Performs a history's operations over the official gRPC protocol.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::admin;
use proto::v2;

use super::administration::{add, check_error, extend, list, parked, read, remove, timed, write};
use super::membership::Members;
use super::message::{id_of, normal_message, timestamp};
use super::outcome::Failure;
use super::parameters::{BODY, READERS, RECEIVE_BATCH, body_of};
use super::remoting::{Remoting, RemotingState};
use super::rpc::{DEADLINE, Rpc, duration, resource};
use super::settings::all_tags;
use super::users::{grant, probe, revoke};
use super::{body, lite};
use crate::history::{
    Call, Change, Delivery, Entry, Key, Message, Plan, Queue, Resolution, Response,
};

/// Maximum messages per poll.
const BATCH: i32 = 32;
/// The same for a reader with a backlog.
const CATCH_UP_BATCH: i32 = 1024;

/// State shared by all clients of a run: the queues, and the handles and transaction ids from
/// earlier responses.
#[derive(Debug)]
pub struct SharedState {
    keys: Vec<Queue>,
    /// Groups that read by offset.
    pulling: Vec<String>,
    tokens: Mutex<Tokens>,
    /// Present if clients speak remoting.
    remoting: Option<Arc<RemotingState>>,
}

#[derive(Debug, Default)]
struct Tokens {
    handles: BTreeMap<String, u64>,
    receipts: BTreeMap<u64, Receipt>,
    recalls: BTreeMap<Message, String>,
    transactions: BTreeMap<Message, String>,
}

#[derive(Debug, Clone)]
struct Receipt {
    handle: String,
    message_id: String,
    topic: String,
}

impl SharedState {
    /// The initial state for gRPC clients.
    #[must_use]
    pub fn new(plan: &Plan) -> Arc<Self> {
        Self::with_remoting(plan, None)
    }

    /// Like [`Self::new`]. Clients use the remoting protocol if `remoting` is given.
    #[must_use]
    pub fn with_remoting(plan: &Plan, remoting: Option<Arc<RemotingState>>) -> Arc<Self> {
        let pulling = plan.groups.iter().filter(|group| group.pulls);
        let pulling = pulling.map(|group| group.name.clone()).collect();
        Arc::new(Self { keys: plan.keys.clone(), pulling, tokens: Mutex::default(), remoting })
    }

    /// The number of queues.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::try_from(self.keys.len()).unwrap_or(u32::MAX)
    }

    fn tokens(&self) -> MutexGuard<'_, Tokens> {
        self.tokens.lock()
    }

    fn queue(&self, key: Key) -> &Queue {
        &self.keys[key as usize]
    }

    /// The key of a queue of the topic.
    fn key_of(&self, topic: &str, id: i32) -> Option<Key> {
        let is = |queue: &Queue| queue.topic == topic && i32::try_from(queue.id) == Ok(id);
        self.keys.iter().position(is).and_then(|key| Key::try_from(key).ok())
    }

    /// The number that stands for a handle in the history.
    fn handle_number(&self, receipt: Receipt) -> u64 {
        let mut tokens = self.tokens();
        let next = tokens.handles.len() as u64 + 1;
        let number = *tokens.handles.entry(receipt.handle.clone()).or_insert(next);
        tokens.receipts.insert(number, receipt);
        number
    }

    fn receipt(&self, number: u64) -> Receipt {
        self.tokens().receipts.get(&number).cloned().expect("a handle from an earlier response")
    }
}

/// One client, which talks to one access point at a time.
#[derive(Debug)]
pub struct Wire {
    known: Arc<SharedState>,
    points: Vec<(String, Rpc)>,
    at: usize,
    members: Members,
    poll_batch: i32,
    remoting: Option<Remoting>,
    /// It has subscribed to the lite topics of its consumer group.
    subscribed: bool,
}

impl Wire {
    /// A client that starts at the access point with index `at`.
    #[must_use]
    pub fn new(known: &Arc<SharedState>, points: Vec<(String, Rpc)>, at: usize) -> Self {
        let known = Arc::clone(known);
        let id = points.first().map_or("", |(_, rpc)| rpc.client_id());
        let remoting = known.remoting.as_ref().map(|state| Remoting::new(state, id));
        Self {
            known,
            points,
            at,
            members: Members::default(),
            poll_batch: BATCH,
            remoting,
            subscribed: false,
        }
    }

    /// Switches to large polls, to read a backlog.
    pub fn catch_up(&mut self) {
        self.poll_batch = CATCH_UP_BATCH;
    }

    /// Switches to the next access point.
    pub fn move_on(&mut self) {
        self.at += 1;
    }

    /// Switches to this access point.
    pub fn move_to(&mut self, at: usize) {
        self.at = at;
    }

    /// The name of the current access point.
    #[must_use]
    pub fn point(&self) -> &str {
        &self.points[self.at % self.points.len()].0
    }

    fn rpc(&self) -> Rpc {
        self.members.as_member(self.points[self.at % self.points.len()].1.clone())
    }

    fn wire_queue(&self, key: Key) -> v2::MessageQueue {
        let queue = self.known.queue(key);
        v2::MessageQueue {
            topic: Some(resource(&queue.topic)),
            id: i32::try_from(queue.id).unwrap_or(i32::MAX),
            permission: v2::Permission::ReadWrite.into(),
            broker: Some(v2::Broker { name: queue.broker.clone(), id: 0, endpoints: None }),
            accept_message_types: Vec::new(),
        }
    }

    /// Performs an operation once, without retries. A producer's decision is local and sends no
    /// request.
    pub async fn perform(&mut self, call: &Call) -> Result<Response, Failure> {
        let rpc = self.rpc();
        // A decision is local, and only the admin API lists parked transactions.
        if let Some(remoting) = &mut self.remoting
            && !matches!(call, Call::Decide { .. } | Call::Parked {})
        {
            return remoting.perform(rpc.address(), call, self.poll_batch).await;
        }
        match call {
            Call::Send { key, ids, message_group, deliver_at } => {
                self.send(&rpc, *key, ids, message_group.as_deref(), *deliver_at).await
            }
            Call::Recall { id } => self.recall(&rpc, *id).await,
            Call::Poll { key, from, group } => {
                let group = group.as_deref().unwrap_or(READERS);
                self.poll(&rpc, *key, from.unwrap_or(0), group).await
            }
            Call::MaxOffset { key } => {
                let offset = self.query_offset(&rpc, *key, v2::QueryOffsetPolicy::End).await?;
                Ok(Response::MaxOffset { offset })
            }
            Call::MinOffset { key } => {
                let offset =
                    self.query_offset(&rpc, *key, v2::QueryOffsetPolicy::Beginning).await?;
                Ok(Response::MinOffset { offset })
            }
            Call::Lookup { key, id } => self.lookup(&rpc, *key, *id).await,
            Call::Receive { group, key, invisible_ms, wait_ms, attempt_id } => {
                let topic = &self.known.queue(*key).topic;
                if !self.subscribed && topic.starts_with(lite::LITE) {
                    lite::subscribe(&rpc, group, topic).await?;
                    self.subscribed = true;
                }
                let times = (*invisible_ms, *wait_ms);
                self.receive(&rpc, group, *key, times, attempt_id.as_ref()).await
            }
            Call::Ack { group, handle, .. } => self.ack(&rpc, group, *handle).await,
            Call::ChangeInvisible { group, handle, invisible_ms, .. } => {
                self.change_invisible(&rpc, group, *handle, *invisible_ms).await
            }
            Call::DeadLetters { group } => self.dead_letters(&rpc, group).await,
            Call::Commit { group, key, offset } => {
                let queue = self.wire_queue(*key);
                rpc.update_offset(group, &queue, signed(*offset)).await?;
                Ok(Response::Commit {})
            }
            Call::Query { group, key } => {
                Ok(Response::Query { offset: self.committed(&rpc, group, *key).await? })
            }
            Call::Resume { group, key } => {
                let offset = self.committed(&rpc, group, *key).await?.unwrap_or(0);
                Ok(Response::Resume { offset })
            }
            Call::Prepare { tx, key, .. } => self.prepare(&rpc, *key, *tx).await,
            Call::Decide { .. } => Ok(Response::Decide {}),
            Call::End { tx, resolution } => self.end(&rpc, *tx, *resolution).await,
            Call::Parked {} => parked(&rpc).await,
            Call::Member { group, member, change } => {
                self.change_member(&rpc, group, member, *change).await
            }
            Call::Assignment { group, member } => self.assignment(&rpc, group, member).await,
            Call::Extend { key, to, .. } => extend(&rpc, &self.known.queue(*key).topic, *to).await,
            Call::Write { register, value } => write(&rpc, register, *value).await,
            Call::Read { register } => read(&rpc, register).await,
            Call::Add { element, .. } => add(&rpc, *element).await,
            Call::Remove { element, .. } => remove(&rpc, *element).await,
            Call::List { .. } => list(&rpc).await,
            Call::Route { .. } => self.route(&rpc).await,
            Call::Grant { user } => grant(&rpc, user).await,
            Call::Revoke { user, by } => revoke(&rpc, user, *by).await,
            Call::Probe { user, route } => probe(rpc, user, *route).await,
            Call::Check { .. } | Call::Cas { .. } => Err(Failure::Rejected {
                code: 0,
                message: "the protocol has no request for this operation".into(),
            }),
        }
    }

    async fn send(
        &self,
        rpc: &Rpc,
        key: Key,
        ids: &[Message],
        message_group: Option<&str>,
        deliver_at: Option<u64>,
    ) -> Result<Response, Failure> {
        let Queue { topic, id: queue, .. } = self.known.queue(key);
        let messages: Vec<v2::Message> = ids
            .iter()
            .map(|id| {
                let mut message = normal_message(topic, *id, body_of(*id));
                let properties = message.system_properties.as_mut().expect("set by normal_message");
                properties.keys = vec![id.to_string()];
                properties.queue_id = i32::try_from(*queue).unwrap_or(i32::MAX);
                if let Some(group) = message_group {
                    properties.message_type = v2::MessageType::Fifo.into();
                    properties.message_group = Some(group.to_owned());
                }
                if let Some(at) = deliver_at {
                    properties.message_type = v2::MessageType::Delay.into();
                    properties.delivery_timestamp = Some(timestamp(at));
                }
                lite::adapt(topic, properties);
                message
            })
            .collect();
        let entries = rpc.send(&messages, DEADLINE).await?;
        if deliver_at.is_some() {
            let mut tokens = self.known.tokens();
            for (id, entry) in ids.iter().zip(&entries) {
                tokens.recalls.insert(*id, entry.recall_handle.clone());
            }
            return Ok(Response::Send { offsets: Vec::new() });
        }
        Ok(Response::Send { offsets: entries.iter().map(|e| unsigned(e.offset)).collect() })
    }

    async fn recall(&self, rpc: &Rpc, id: Message) -> Result<Response, Failure> {
        const TOO_LATE: i32 = v2::Code::PreconditionFailed as i32;
        let handle =
            self.known.tokens().recalls.get(&id).cloned().expect("the send was acknowledged");
        match rpc.recall(self.topic_of("delay"), &handle).await {
            Ok(_) => Ok(Response::Recall { done: true }),
            Err(Failure::Rejected { code: TOO_LATE, .. }) => Ok(Response::Recall { done: false }),
            Err(failure) => Err(failure),
        }
    }

    /// The topic of this workload. A workload whose operations name no queue has only one.
    fn topic_of(&self, workload: &str) -> &str {
        let mut topics = self.known.keys.iter().map(|queue| &queue.topic);
        topics.find(|topic| topic.starts_with(workload)).map_or("", String::as_str)
    }

    async fn poll(&self, rpc: &Rpc, key: Key, from: u64, group: &str) -> Result<Response, Failure> {
        let queue = self.wire_queue(key);
        let (messages, _) =
            rpc.pull_some(group, &queue, (signed(from), self.poll_batch), Duration::ZERO).await?;
        let mut entries = Vec::new();
        let mut corrupt = Vec::new();
        for message in messages {
            let properties = message.system_properties.unwrap_or_default();
            let offset = unsigned(properties.queue_offset.unwrap_or(-1));
            match body::message(&message.body) {
                Some(id) => entries.push(Entry { offset, id }),
                None => corrupt.push(format!("{} at {offset}", properties.message_id)),
            }
        }
        Ok(Response::Poll { entries, corrupt })
    }

    async fn query_offset(
        &self,
        rpc: &Rpc,
        key: Key,
        policy: v2::QueryOffsetPolicy,
    ) -> Result<u64, Failure> {
        Ok(unsigned(rpc.query_offset(&self.wire_queue(key), policy).await?))
    }

    async fn lookup(&self, rpc: &Rpc, key: Key, id: Message) -> Result<Response, Failure> {
        use admin::query_messages_request::By;
        let queue = self.known.queue(key);
        let request = admin::QueryMessagesRequest {
            topic: queue.topic.clone(),
            broker_name: queue.broker.clone(),
            by: Some(if id.count().is_multiple_of(2) {
                By::Key(id.to_string())
            } else {
                By::MessageId(id_of(id))
            }),
            from_ms: 0,
            until_ms: u64::MAX,
            max: 1,
            ..Default::default()
        };
        let response = timed(rpc.signed_admin().query_messages(request)).await?;
        check_error(response.error)?;
        Ok(Response::Lookup { offset: response.messages.first().map(|m| m.offset) })
    }

    async fn receive(
        &self,
        rpc: &Rpc,
        group: &str,
        key: Key,
        (invisible_ms, wait_ms): (u64, u64),
        attempt_id: Option<&String>,
    ) -> Result<Response, Failure> {
        let topic = self.known.queue(key).topic.clone();
        let request = v2::ReceiveMessageRequest {
            group: Some(resource(group)),
            message_queue: Some(self.wire_queue(key)),
            filter_expression: Some(all_tags()),
            batch_size: RECEIVE_BATCH,
            invisible_duration: Some(duration(Duration::from_millis(invisible_ms))),
            attempt_id: attempt_id.cloned(),
            ..Default::default()
        };
        let mut deliveries = Vec::new();
        let mut corrupt = Vec::new();
        for message in rpc.receive(request, Duration::from_millis(wait_ms)).await? {
            let properties = message.system_properties.unwrap_or_default();
            let Some(id) = body::message(&message.body) else {
                corrupt.push(properties.message_id);
                continue;
            };
            let handle = self.known.handle_number(Receipt {
                handle: properties.receipt_handle.unwrap_or_default(),
                message_id: properties.message_id,
                topic: topic.clone(),
            });
            // The broker scans all queues of the topic, starting with the requested one.
            let actual =
                self.known.key_of(&topic, properties.queue_id).filter(|actual| *actual != key);
            deliveries.push(Delivery {
                id,
                key: actual,
                offset: properties.queue_offset.map(unsigned),
                handle,
                attempt: properties.delivery_attempt.unwrap_or(0).try_into().unwrap_or(0),
            });
        }
        Ok(Response::Receive { deliveries, corrupt })
    }

    async fn ack(&self, rpc: &Rpc, group: &str, handle: u64) -> Result<Response, Failure> {
        let receipt = self.known.receipt(handle);
        let entry = entry(&receipt);
        let entries = rpc.ack(group, &receipt.topic, vec![entry]).await?;
        let status = entries.first().and_then(|e| e.status.as_ref());
        match status.map(|s| s.code) {
            Some(code) if code == i32::from(v2::Code::Ok) => Ok(Response::Ack {}),
            _ => Err(Failure::of_status(status)),
        }
    }

    async fn change_invisible(
        &self,
        rpc: &Rpc,
        group: &str,
        handle: u64,
        invisible_ms: u64,
    ) -> Result<Response, Failure> {
        let receipt = self.known.receipt(handle);
        let invisible = Duration::from_millis(invisible_ms);
        let topic = receipt.topic.clone();
        let changed =
            rpc.change_invisible_duration(group, &topic, entry(&receipt), invisible).await?;
        let handle = self.known.handle_number(Receipt { handle: changed, ..receipt });
        Ok(Response::ChangeInvisible { handle })
    }

    async fn dead_letters(&self, rpc: &Rpc, group: &str) -> Result<Response, Failure> {
        const NO_TOPIC: i32 = v2::Code::TopicNotFound as i32;
        let queue = v2::MessageQueue {
            topic: Some(resource(&format!("%DLQ%{group}"))),
            id: 0,
            permission: v2::Permission::Read.into(),
            broker: self.wire_queue(0).broker,
            accept_message_types: Vec::new(),
        };
        let mut ids = Vec::new();
        let mut next = 0;
        loop {
            let (messages, after) = match rpc.pull(READERS, &queue, next, Duration::ZERO).await {
                Ok(read) => read,
                // The topic does not exist before the first dead letter.
                Err(Failure::Rejected { code: NO_TOPIC, .. }) if next == 0 => break,
                Err(failure) => return Err(failure),
            };
            if messages.is_empty() {
                break;
            }
            ids.extend(messages.iter().filter_map(|m| body::message(&m.body)));
            next = after;
        }
        Ok(Response::DeadLetters { ids })
    }

    async fn committed(&self, rpc: &Rpc, group: &str, key: Key) -> Result<Option<u64>, Failure> {
        const NO_OFFSET: i32 = v2::Code::OffsetNotFound as i32;
        match rpc.get_offset(group, &self.wire_queue(key)).await {
            Ok(offset) => Ok(Some(unsigned(offset))),
            Err(Failure::Rejected { code: NO_OFFSET, .. }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn prepare(&self, rpc: &Rpc, key: Key, tx: Message) -> Result<Response, Failure> {
        let topic = &self.known.queue(key).topic;
        let mut message = normal_message(topic, tx, body::of(tx, BODY));
        let properties = message.system_properties.as_mut().expect("set by normal_message");
        properties.message_type = v2::MessageType::Transaction.into();
        let entries = rpc.send(&[message], DEADLINE).await?;
        let transaction = entries.first().map(|e| e.transaction_id.clone()).unwrap_or_default();
        self.known.tokens().transactions.insert(tx, transaction);
        Ok(Response::Prepare {})
    }

    async fn end(
        &self,
        rpc: &Rpc,
        tx: Message,
        resolution: Resolution,
    ) -> Result<Response, Failure> {
        let transaction = self.known.tokens().transactions.get(&tx).cloned();
        let transaction = transaction.expect("its half message was acknowledged");
        rpc.end_transaction(self.topic_of("txn"), &transaction, wire_resolution(resolution))
            .await?;
        Ok(Response::End {})
    }

    fn topics_of(&self, group: &str) -> Vec<String> {
        let mut topics: Vec<String> = self.known.keys.iter().map(|q| q.topic.clone()).collect();
        topics.dedup();
        // A workload's group and topics all start with its name.
        let workload = group.split('-').next().unwrap_or_default();
        topics.retain(|topic| topic.starts_with(workload));
        topics
    }

    /// The client type of a group's members.
    fn kind(&self, group: &str) -> v2::ClientType {
        let pulls = self.known.pulling.iter().any(|pulling| pulling == group);
        if pulls { v2::ClientType::PullConsumer } else { v2::ClientType::SimpleConsumer }
    }

    async fn change_member(
        &mut self,
        rpc: &Rpc,
        group: &str,
        member: &str,
        change: Change,
    ) -> Result<Response, Failure> {
        let topics = self.topics_of(group);
        match change {
            Change::Join => {
                self.members.register(rpc, self.kind(group), member, group, &topics).await?;
            }
            Change::Leave => self.members.leave(rpc, member, group).await?,
            Change::Crash => self.members.crash(member),
        }
        Ok(Response::Member {})
    }

    async fn assignment(
        &mut self,
        rpc: &Rpc,
        group: &str,
        member: &str,
    ) -> Result<Response, Failure> {
        let topics = self.topics_of(group);
        let own = self.members.register(rpc, self.kind(group), member, group, &topics).await?;
        let mut keys = Vec::new();
        for topic in &topics {
            for assignment in own.query_assignment(topic, group).await? {
                let id = assignment.message_queue.map_or(-1, |queue| queue.id);
                keys.extend(self.known.key_of(topic, id));
            }
        }
        Ok(Response::Assignment { keys })
    }

    async fn route(&self, rpc: &Rpc) -> Result<Response, Failure> {
        let response =
            timed(rpc.signed_admin().cluster_status(admin::ClusterStatusRequest {})).await?;
        check_error(response.error)?;
        // Match by address, because a node's id changes when it loses its disk.
        let leader = response.groups.first().and_then(|group| {
            let leader = group.members.iter().find(|node| node.node_id == group.leader_id)?;
            let at = |(_, rpc): &&(String, Rpc)| rpc.address().to_string() == leader.client_address;
            self.points.iter().find(at).map(|(name, _)| name.clone())
        });
        Ok(Response::Route { leader })
    }
}

fn entry(receipt: &Receipt) -> v2::AckMessageEntry {
    v2::AckMessageEntry {
        message_id: receipt.message_id.clone(),
        receipt_handle: receipt.handle.clone(),
        ..Default::default()
    }
}

/// Converts a resolution to its protobuf value.
#[must_use]
pub fn wire_resolution(resolution: Resolution) -> v2::TransactionResolution {
    match resolution {
        Resolution::Commit => v2::TransactionResolution::Commit,
        Resolution::Rollback => v2::TransactionResolution::Rollback,
        Resolution::Undecided => v2::TransactionResolution::Unspecified,
    }
}

/// Converts a wire offset. A negative one maps to an offset that no queue reaches.
fn unsigned(offset: i64) -> u64 {
    u64::try_from(offset).unwrap_or(i64::MAX.unsigned_abs())
}

fn signed(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}
