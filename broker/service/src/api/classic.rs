//! `raftmq.classic.v1`: requests that access points send to the leader for classic clients.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::capacity::{PollKind, PollShare};
use gateway_core::local::pull::ClassicPull;
use gateway_core::status::{Refusal, refusal};
use gateway_core::{Caller, LeaderError};
use proto::classic::operations_server::Operations;
use proto::classic::query::By;
use proto::classic::request::Operation;
use proto::classic::{self, Request, Response};
use proto::hop_rpc::Reader;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic, TransactionId, v2};
use raft::Batching;

use super::classic_sends::{code_of, parse_queue as queue, store_batch};
use super::{adapter::BrokerAdapter, status};
use crate::machine::{CommitOffset, QueueLocks, Verdict};
use crate::monitoring::{REMOTING, Rpc};
use crate::operations::offsets::Doubt;
use crate::operations::{Broker, MessageQuery, Query, pulling_time};
use crate::replica::{Error, SubscriptionKey};

#[tonic::async_trait]
impl Operations for BrokerAdapter {
    async fn call(
        &self,
        request: tonic::Request<Request>,
    ) -> Result<tonic::Response<Response>, tonic::Status> {
        let caller = Caller::of(&request);
        let response = match self.poll_share(&caller, request.get_ref()) {
            Ok(_share) => self.run_classic(&caller, request.into_inner(), Reader::default()).await,
            Err(status) => Ok(Response { status: Some(status), ..Response::default() }),
        };
        response.map(tonic::Response::new).map_err(|leader_error| refusal(&leader_error))
    }
}

impl BrokerAdapter {
    /// Counts a forwarded long poll against its user's share.
    pub(super) fn poll_share(
        &self,
        caller: &Caller,
        request: &Request,
    ) -> Result<Option<Box<PollShare>>, v2::Status> {
        let kind = match request.operation {
            Some(Operation::Pull(_)) => PollKind::Pull,
            Some(Operation::Pop(_)) => PollKind::Receive,
            Some(_) | None => return Ok(None),
        };
        self.broker.replica.capacity.poll_shares().admit(kind, caller.access.as_ref())
    }

    pub(super) async fn run_classic(
        &self,
        caller: &Caller,
        request: Request,
        reader: Reader,
    ) -> Result<Response, LeaderError> {
        let start = Instant::now();
        let rpc = match request.operation {
            Some(Operation::Send(_)) => Some(Rpc::Send),
            Some(Operation::Pull(_)) => Some(Rpc::Pull),
            Some(Operation::Commit(_)) => Some(Rpc::UpdateOffset),
            Some(Operation::Pop(_)) => Some(Rpc::Receive),
            Some(Operation::Ack(_)) => Some(Rpc::Ack),
            Some(Operation::ChangeInvisible(_)) => Some(Rpc::ChangeInvisible),
            Some(_) | None => None,
        };
        let is_poll = matches!(rpc, Some(Rpc::Pull | Rpc::Receive));
        let offset_before = reader.is_tool.then(|| offset_before(&self.broker, &request)).flatten();
        // The access point may learn of a change of users later than this leader.
        let revoked = async {
            match caller.access.as_ref().filter(|_| is_poll && caller.hop) {
                Some(access) => access.revoked().await,
                None => std::future::pending().await,
            }
        };
        let result = tokio::select! {
            biased;
            denial = revoked => {
                let status = Some(Refusal::from(denial).to_payload());
                return Ok(Response { status, ..Response::default() });
            }
            result = run(&self.broker, request, reader, caller.deadline) => result,
        };
        let response = match result {
            Ok(refusal) if refusal.status.is_some() => Ok(refusal),
            Ok(response) => Ok(Response { status: Some(status::ok()), ..response }),
            Err(failure) => status::for_client(&failure)
                .map(|status| Response { status: Some(status), ..Response::default() }),
        };
        if let Some(rpc) = rpc {
            let code = match &response {
                Ok(response) if !response.sends.is_empty() => code_of(&response.sends),
                Ok(response) => response.status.as_ref().map_or(0, |status| status.code),
                Err(_) => 0,
            };
            self.broker.replica.metrics.call_completed(REMOTING, rpc, code, start.elapsed());
        }
        response.map(|response| Response { offset_before, ..response })
    }
}

async fn run(
    broker: &Arc<Broker>,
    request: Request,
    reader: Reader,
    deadline: Instant,
) -> Result<Response, Error> {
    broker.replica.leading()?;
    let mut response = Response::default();
    let physical = |wire: Option<&classic::Queue>| broker.catalog.physical_queue(queue(wire)?);
    match request.operation.ok_or(Error::Unsupported("this operation of classic clients"))? {
        Operation::Send(sends) => {
            let named = queue(sends.queue.as_ref())?;
            return store_batch(broker, named, sends, deadline).await;
        }
        Operation::Pull(pull) => {
            let left = deadline.saturating_duration_since(Instant::now());
            let wait = pulling_time(Some(Duration::from_millis(pull.wait_ms)), left);
            let mut pull = ClassicPull::from_wire(pull, wait, deadline)?;
            pull.reader = reader;
            return broker.pull.classic_pull(&pull).await;
        }
        Operation::Pop(pop) => {
            response.messages = broker.delivery.classic_pop(pop, deadline).await?;
        }
        Operation::Ack(ack) => {
            let group = ack.group.parse()?;
            let topic = ack.topic.parse()?;
            let results =
                broker.delivery.ack(group, topic, &[&ack.receipt_handle], deadline).await?;
            results.into_iter().collect::<Result<(), _>>()?;
        }
        Operation::ChangeInvisible(change) => {
            let delivery = change.delivery.unwrap_or_default();
            let invisible = Duration::from_millis(change.invisible_ms);
            let group = delivery.group.parse()?;
            let topic = delivery.topic.parse()?;
            broker
                .delivery
                .change_invisible(group, topic, &delivery.receipt_handle, invisible, deadline)
                .await?;
        }
        Operation::QueryOffset(query) => {
            let group: ConsumerGroup = query.group.parse()?;
            let queue = physical(query.queue.as_ref())?;
            match Box::pin(broker.dead_letters.move_to_retry_topic(&group, &queue, deadline)).await
            {
                // At a limit, the consumer starts at the first unacknowledged message instead.
                Ok(()) | Err(Error::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
            // A member asks for its offset before its first pull, which a follower may serve.
            let key = SubscriptionKey { group: group.clone(), topic: queue.topic.clone() };
            Box::pin(broker.handover.adopt_rollout(&key, queue.id, deadline)).await?;

            let offset = broker
                .offsets
                .classic_offset(&group, &queue, query.zero_if_young, deadline)
                .await?;
            if let Some(offset) = offset {
                broker.offsets.note_lookup(&reader, &queue, offset);
            }
            response.offset = offset.map(|offset| offset.0);
        }
        Operation::Commit(request) => {
            let named = queue(request.queue.as_ref())?;
            let group = request.group.parse()?;
            let offset = QueueOffset(request.offset);
            if request.rewind() == classic::commit::Rewind::Carried
                && broker.offsets.defer_commit(&group, &named, offset, &reader)
            {
                return Ok(response);
            }
            let Queue { topic, id } = broker.catalog.physical_queue(named)?;
            let commit = CommitOffset { group, topic, queue: id, offset };
            if let Some(doubt) = broker.offsets.check_commit(&commit, &reader)? {
                broker.offsets.note_doubted_commit(&commit, &reader, doubt);
                return Ok(refused_commit(doubt));
            }
            return broker.offsets.classic_commit(commit, request.rewind(), deadline).await;
        }
        Operation::Bounds(bounds) => {
            let queue = physical(bounds.queue.as_ref())?;
            let time = bounds.time_ms.map(Timestamp);
            response = broker.offsets.bounds(&queue, time, deadline).await?;
            let found = QueueOffset(response.offset.unwrap_or(response.max_offset));
            broker.offsets.note_lookup(&reader, &queue, found);
        }
        Operation::Locate(classic::Locate { ticket, topic, message_id }) => {
            let topic = (!topic.is_empty()).then(|| topic.parse::<Topic>()).transpose()?;
            let found =
                broker.queries.locate(ticket, topic.as_ref(), &message_id, deadline).await?;
            if let Some((queue, offset)) = found {
                response.queues = vec![wire(&queue)];
                response.offset = offset.map(|at| at.0);
            }
        }
        Operation::Query(request) => {
            let search = search(&request);
            let found = broker.queries.classic_query(query(request)?, search, deadline);
            response.messages = found.await?;
        }
        Operation::SendBack(back) => {
            let group: ConsumerGroup = back.group.parse()?;
            let queue = queue(back.queue.as_ref())?;
            let offset = QueueOffset(back.offset);
            if !broker.catalog.has_option(&group, |options| options.retries_disabled) {
                broker.dead_letters.send_back(group.clone(), &queue, back, deadline).await?;
                broker.traffic.count_send_back(group, &queue, offset);
            }
        }
        Operation::EndTransaction(end) => {
            let id =
                TransactionId { broker: broker.name().clone(), number: end.number }.to_string();
            let verdict = if end.commit { Verdict::Commit } else { Verdict::Rollback };
            let topic = end.topic.parse()?;
            // A classic producer's request is one-way.
            broker
                .transactions
                .end_transaction(&topic, &id, Some(verdict), Batching::Unawaited, deadline)
                .await?;
        }
        Operation::Recall(recall) => {
            broker
                .timers
                .classic_recall(&recall.topic.parse()?, &recall.recall_handle, deadline)
                .await?;
        }
        Operation::Lock(request) => {
            let held = broker.clients.lock_queues(locks(broker, &request)?, deadline).await?;
            let held = BTreeSet::from_iter(held);
            let is_held = |queue: &classic::Queue| {
                physical(Some(queue)).is_ok_and(|physical_queue| held.contains(&physical_queue))
            };
            response.queues = request.queues.into_iter().filter(is_held).collect();
        }
        Operation::Unlock(request) => {
            broker.clients.unlock_queues(locks(broker, &request)?, deadline).await?;
        }
        Operation::Announce(announce) => {
            let refused = broker.rollouts.announce_classic(announce, deadline).await;
            response.unknown_access_point = refused.is_none();
            let client = |connection| classic::Client { connection, ..Default::default() };
            response.clients = refused.into_iter().flatten().map(client).collect();
        }
        Operation::Watch(boot_id) => {
            match broker.clients.classic_pushes(boot_id, deadline).await? {
                Some(pushes) => {
                    response.pushes = broker.catalog.without_disabled_notifications(pushes);
                }
                None => response.unknown_access_point = true,
            }
        }
        Operation::Consumers(group) => {
            response.clients = broker.clients.member_list(&group).await?;
        }
        Operation::Producers(group) => {
            let found = broker.clients.classic.producers(&group);
            response.clients =
                found.into_iter().map(|(_, client)| Arc::unwrap_or_clone(client)).collect();
        }
        Operation::Relay(relay) => {
            response.frame = Box::pin(broker.queries.relay(relay, deadline)).await?;
        }
        Operation::Relayed(relayed) => broker.clients.classic.relayed(relayed),
        Operation::Describe(topic) => {
            response.auto_create_queues = broker.catalog.auto_create_queues();
            if let Ok(topic) = topic.parse() {
                let readable = broker
                    .view()
                    .read(|state| Some(state.topic(&topic)?.queue_config().counts.read));
                response.readable_queues = readable.unwrap_or_default();
                response.future_queues = broker.catalog.future_queues(&topic);
            }
        }
        Operation::CreateFutureTopic(topic) => {
            Box::pin(broker.catalog.create_future_topic(&topic.parse()?, deadline)).await?;
        }
        Operation::GroupsOf(topic) => response.groups = groups_of(broker, &topic.parse()?),
    }
    Ok(response)
}

/// For the audit record of a commit.
fn offset_before(broker: &Broker, request: &Request) -> Option<classic::OffsetBefore> {
    let Some(Operation::Commit(commit)) = &request.operation else { return None };
    let group = commit.group.parse().ok()?;
    let queue = broker.catalog.physical_queue(queue(commit.queue.as_ref()).ok()?).ok()?;

    let offset = broker.view().committed_offset(&group, &queue.topic, queue.id);
    Some(classic::OffsetBefore { offset: offset.map(|offset| offset.0) })
}

fn refused_commit(doubt: Doubt) -> Response {
    let offset = match doubt {
        Doubt::OtherHistory { resume_at, .. } => Some(resume_at.0),
        Doubt::UnknownClient | Doubt::Unread => None,
    };
    Response { status: Some(status::doubted(doubt)), offset, ..Response::default() }
}

/// The consumer groups that have offsets in a topic, or a member that subscribes to it.
fn groups_of(broker: &Broker, topic: &Topic) -> Vec<String> {
    let known = broker.view().consumptions(topic, QueueId(0), QueueOffset(0));
    let mut groups: BTreeSet<_> = known.into_iter().map(|(group, _)| group.to_string()).collect();
    groups.extend(broker.clients.classic.groups_of(topic.as_str()));
    groups.extend(broker.clients.registry().groups_of(topic).iter().map(ToString::to_string));
    groups.into_iter().collect()
}

fn wire(queue: &Queue) -> classic::Queue {
    classic::Queue { topic: queue.topic.to_string(), id: queue.id.0 }
}

fn locks(broker: &Broker, wire: &classic::Locks) -> Result<QueueLocks, Error> {
    let found = wire.queues.len();
    let max = QueueLocks::MAX_QUEUES;
    if found > max {
        return Err(Error::TooManyEntries { found, max });
    }
    let queues = wire
        .queues
        .iter()
        .map(|one| broker.catalog.physical_queue(queue(Some(one))?))
        .collect::<Result<_, _>>()?;
    Ok(QueueLocks { group: wire.group.parse()?, client: wire.client_id.parse()?, queues })
}

fn search(wire: &classic::Query) -> Option<classic::Search> {
    match wire.by.as_ref()? {
        By::Key(key) => Some(classic::Search { text: key.clone(), ..Default::default() }),
        By::Search(search) => Some(search.clone()),
        By::MessageId(_) | By::Offset(_) => None,
    }
}

fn query(wire: classic::Query) -> Result<Query, Error> {
    Ok(Query {
        topic: wire.topic.parse()?,
        question: match wire.by.ok_or(Error::Unsupported("this kind of query"))? {
            By::Key(key) => MessageQuery::Key(key),
            By::Search(search) => MessageQuery::Key(search.text),
            By::MessageId(id) => MessageQuery::Id(id),
            By::Offset(offset) => MessageQuery::Offset(QueueId(wire.queue_id), QueueOffset(offset)),
        },
        from: Timestamp(wire.from_ms),
        until: Timestamp(wire.until_ms),
        most: wire.max_messages as usize,
        reading: None,
    })
}
