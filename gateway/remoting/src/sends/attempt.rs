//! One attempt to store sends outside a round, each at the broker groups where it belongs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use gateway_core::status::{Refusal, remoting::Rejection};
use proto::{
    BrokerName, Queue,
    admin::TopicKeys,
    classic::{self, SendResult, Sends, request::Operation},
    remoting,
};

use super::{
    batch::PendingSend,
    placement::{Target, split},
};
use crate::call::wire;

/// What became of one send.
#[derive(Default)]
pub(super) struct Attempted {
    /// The queue and the result of its first message, if that is stored.
    pub(super) first: Option<(u32, SendResult)>,
    /// The ticket of each stored message by its position, with the broker group that has it.
    pub(super) tickets: BTreeMap<usize, (BrokerName, u64)>,
    /// Why a broker group did not store its messages.
    pub(super) failure: Option<(BrokerName, Rejection)>,
}

/// The messages of one send that go to one target.
struct Part {
    send: usize,
    positions: Vec<usize>,
}

/// A leader's result for one part.
struct StoredPart {
    queue_id: u32,
    result: SendResult,
    /// For each ticket.
    groups: Vec<BrokerName>,
}

/// One result for each of the sends, which are of one lane.
pub(super) async fn attempt(sends: &[&PendingSend], keys: Option<&TopicKeys>) -> Vec<Attempted> {
    let mut parts = BTreeMap::<Target, Vec<Part>>::new();
    for (at, send) in sends.iter().enumerate() {
        for (target, positions) in split(keys, &send.prepared) {
            parts.entry(target).or_default().push(Part { send: at, positions });
        }
    }
    let mut calls = Vec::with_capacity(parts.len());
    for (target, parts) in &parts {
        calls.push(call_leader(sends, target, parts));
    }
    let responses = join_all(calls).await;
    let mut attempts: Vec<_> = sends.iter().map(|_| Attempted::default()).collect();
    for ((target, parts), response) in parts.into_iter().zip(responses) {
        let mut stored = response.map(Vec::into_iter);
        for part in parts {
            let outcome = stored.as_mut().map_err(|rejection| rejection.clone()).and_then(|all| {
                let mut stored = all.next().expect("one result for each part");
                Rejection::check_send(stored.result.status.take()).map(|()| stored)
            });
            attempts[part.send].add(&target.group, part.positions, outcome);
        }
    }
    attempts
}

impl Attempted {
    fn add(
        &mut self,
        group: &BrokerName,
        positions: Vec<usize>,
        outcome: Result<StoredPart, Rejection>,
    ) {
        match outcome {
            Ok(StoredPart { queue_id, mut result, groups }) => {
                let is_first = positions.first().is_none_or(|at| *at == 0);
                let tickets = groups.into_iter().zip(std::mem::take(&mut result.tickets));
                self.tickets.extend(positions.into_iter().zip(tickets));
                if is_first {
                    self.first = Some((queue_id, result));
                }
            }
            // No other failure may hide an unknown outcome.
            Err(_) if self.failure.as_ref().is_some_and(|(_, known)| known.is_unknown()) => {}
            Err(rejection) => self.failure = Some((group.clone(), rejection)),
        }
    }
}

/// A quota delays a send only until this long before its deadline, which leaves a delay of 700 ms.
/// Java makes three attempts within one timeout, and the last must not be stored after it has ended.
const TIME_FOR_RETRIES: Duration = Duration::from_millis(2300);

async fn call_leader(
    sends: &[&PendingSend],
    target: &Target,
    parts: &[Part],
) -> Result<Vec<StoredPart>, Rejection> {
    let last = sends[parts[parts.len() - 1].send];
    let PendingSend { call, prepared, .. } = last;
    let oldest = &sends[parts[0].send].call;
    let time_left = oldest.caller.deadline.saturating_duration_since(Instant::now());
    let request = Sends {
        max_delay_ms: time_left
            .saturating_sub(TIME_FOR_RETRIES)
            .as_millis()
            .try_into()
            .unwrap_or(u32::MAX),
        queue: wire(&Queue { topic: prepared.queue.topic.clone(), id: target.queue }),
        create_queues: if may_create(last).await { prepared.create_queues } else { 0 },
        client_id: call.client_id(),
        sends: parts.iter().map(|part| to_wire(sends[part.send], &part.positions)).collect(),
    };
    let response = call.at(&target.group, Operation::Send(request)).await?;
    if response.sends.len() != parts.len() {
        return Err(Rejection::failed("the leader's response is incomplete; outcome unknown"));
    }
    let mut queues = response.queues.into_iter();
    let mut groups = response.groups.into_iter();
    let stored = response.sends.into_iter().map(|result| {
        let group =
            |_| groups.next().and_then(|name| name.parse().ok()).unwrap_or(target.group.clone());
        StoredPart {
            queue_id: queues.next().map_or(target.queue.0, |queue| queue.id),
            groups: result.tickets.iter().map(group).collect(),
            result,
        }
    });
    Ok(stored.collect())
}

fn to_wire(send: &PendingSend, positions: &[usize]) -> classic::Send {
    let mut whole = send.prepared.content.to_wire();
    if positions.len() < whole.messages.len() {
        whole.messages = positions.iter().map(|at| whole.messages[*at].clone()).collect();
        // A nonce stands for all messages of a send. These have their keys instead.
        whole.nonce.clear();
    }
    whole
}

/// A send may create its topic only if no broker group has it, and only in the first group.
async fn may_create(PendingSend { call, prepared, .. }: &PendingSend) -> bool {
    let leaders = &call.server.leaders;
    let topic = &prepared.queue.topic;
    prepared.create_queues > 0
        && remoting::retrying_group(topic).is_none()
        && matches!(leaders.find_topic(&call.caller, topic).await, Err(Refusal::TopicNotFound(_)))
        && leaders.groups(&call.caller).await.is_ok_and(|groups| groups[0] == prepared.group)
}
