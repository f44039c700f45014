//! Why a consumer group does not advance.

use minijinja::{Value, context};
use proto::{
    acl::Actions,
    admin::{InFlight, QueueProgress},
    clock::wall_now,
    users::Permission,
};

use super::{message, stats::LATE_MS};
use crate::api::Api;

/// Maximum number of stuck messages shown.
const MESSAGES_SHOWN: usize = 3;

/// Messages that the consumer group has yet to finish, those in flight included.
pub(super) fn lag(queue: &QueueProgress) -> u64 {
    queue.ready + queue.lasting
}

pub(super) fn delivery(message: &InFlight) -> Value {
    context! {
        topic => &message.topic,
        broker => &message.broker_name,
        queue => message.queue_id,
        offset => message.offset,
        client => &message.client_id,
        attempt => message.attempt,
        since => message.since_ms,
        due => message.due_ms,
        auto_renew => message.auto_renew,
    }
}

/// `in_flight` is sorted by delivery time.
pub(super) async fn findings(api: &Api, queues: &[QueueProgress], in_flight: &[InFlight]) -> Value {
    let waiting_behind = |message: &InFlight| {
        let place = (&message.topic, &message.broker_name, message.queue_id);
        let queue =
            queues.iter().find(|queue| (&queue.topic, &queue.broker_name, queue.queue_id) == place);
        queue.map_or(0, |queue| queue.waiting)
    };
    let held: Vec<Value> = in_flight
        .iter()
        .filter(|message| message.attempt > 1 || is_old(message.since_ms))
        .take(MESSAGES_SHOWN)
        .map(|message| context! { waiting => waiting_behind(message), ..delivery(message) })
        .collect();
    // Pull consumers have nothing in flight: only their committed offset stalls.
    let oldest = if held.is_empty() { oldest_unconsumed(api, queues).await } else { None };
    context! {
        held => held.into_iter().collect::<Value>(),
        oldest,
        queues_at_limit => queues.iter().filter(|queue| queue.at_limit).count(),
    }
}

fn is_old(millis: u64) -> bool {
    wall_now().0.saturating_sub(millis) > LATE_MS
}

/// The next message of the lagging queue whose last consumed message is the oldest.
async fn oldest_unconsumed(api: &Api, queues: &[QueueProgress]) -> Option<Value> {
    let lagging = queues.iter().filter(|queue| lag(queue) > 0);
    let queue = lagging.min_by_key(|queue| queue.last_consumed_ms)?;
    if !api.is_complete() || !api.may(&Permission::topic(&queue.topic, Actions::GET)) {
        return None;
    }
    let id = queue.queue_id;
    let offset = queue.committed_offset;
    let stored = message::at(api, &queue.topic, &queue.broker_name, id, offset).await.ok()??;
    is_old(stored.stored_ms).then(|| message::row(&queue.topic, &stored))
}
