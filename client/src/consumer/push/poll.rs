//! A push consumer's queue assignment and long polls.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use tracing::{debug, info};

use super::{Shared, work};
use crate::{
    Code, Error, FilterExpression,
    consumer::rpc::{self, ReceiveRequest},
    ids,
    route::RoutedQueue,
    settings::Role,
};

/// Interval between assignment refreshes, as in the official clients.
const ASSIGNMENT_INTERVAL: Duration = Duration::from_secs(5);
/// Delay after a failed poll.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay after a connection failure: short, because another address is available by then.
const SHORT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The queue and filter that identify a poll.
type PollKey = (RoutedQueue, FilterExpression);

/// Polls the assigned queues until the consumer stops.
pub(super) async fn poll_assigned(shared: Arc<Shared>) {
    let mut stopping = shared.stopping.subscribe();
    let mut polls: HashMap<PollKey, watch::Sender<bool>> = HashMap::new();
    loop {
        refresh_assignments(&shared, &mut polls).await;
        tokio::select! {
            () = sleep(ASSIGNMENT_INTERVAL) => {}
            () = shared.rescan.notified() => {}
            _ = stopping.wait_for(|stopping| *stopping) => break,
        }
    }
    // Each poll watches `stopping` itself.
}

/// Starts polls of newly assigned queues, and stops those of unassigned ones. If the query fails,
/// the assignment is kept.
async fn refresh_assignments(
    shared: &Arc<Shared>,
    polls: &mut HashMap<PollKey, watch::Sender<bool>>,
) {
    let subscriptions = match &*shared.client.role.borrow() {
        Role::Consumer { subscriptions, .. } => subscriptions.clone(),
        Role::Producer { .. } => Vec::new(),
    };
    polls.retain(|(routed, filter), stop| {
        let kept = subscriptions
            .iter()
            .any(|(topic, wanted)| topic == routed.queue.topic() && wanted == filter);
        if !kept {
            stop.send_replace(true);
        }
        kept
    });
    for (topic, filter) in subscriptions {
        let assigned = match rpc::assignments(&shared.client, &shared.group, &topic).await {
            Ok(assigned) => assigned,
            Err(error) => {
                debug!(%topic, %error, "failed to refresh the queue assignment");
                shared.client.warn_if_denied(&error);
                continue;
            }
        };
        polls.retain(|(routed, _), stop| {
            let kept = routed.queue.topic() != topic || assigned.contains(routed);
            if !kept {
                info!(queue = %routed.queue, "queue unassigned");
                stop.send_replace(true);
            }
            kept
        });
        for routed in assigned {
            polls.entry((routed.clone(), filter.clone())).or_insert_with(|| {
                let stop = watch::Sender::new(false);
                let stopped = stop.subscribe();
                tokio::spawn(poll_until(Arc::clone(shared), routed, filter.clone(), stopped));
                stop
            });
        }
    }
}

async fn poll_until(
    shared: Arc<Shared>,
    routed: RoutedQueue,
    filter: FilterExpression,
    mut stop: watch::Receiver<bool>,
) {
    let mut stopping = shared.stopping.subscribe();
    tokio::select! {
        () = poll(&shared, &routed, &filter) => {}
        _ = stop.wait_for(|stop| *stop) => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}

/// Receives and dispatches messages in a loop. They are dispatched before the next await, so that
/// cancellation cannot drop them.
async fn poll(shared: &Arc<Shared>, routed: &RoutedQueue, filter: &FilterExpression) {
    let mut paused = shared.paused.subscribe();
    let mut attempt_id = ids::message_id();
    loop {
        let Ok(_) = paused.wait_for(|paused| !paused).await else { return };
        let settings = shared.client.settings();
        // Wait for one permit, then take more if they are available.
        let Ok(mut permits) = Arc::clone(&shared.permits).acquire_owned().await else { return };
        let more = shared.permits.available_permits().min(settings.receive_batch.saturating_sub(1));
        if let Ok(more) = u32::try_from(more)
            && let Ok(more) = Arc::clone(&shared.permits).try_acquire_many_owned(more)
        {
            permits.merge(more);
        }
        let receive = ReceiveRequest {
            group: &shared.group,
            routed,
            filter,
            batch: permits.num_permits(),
            invisible: None,
            poll: settings.long_poll,
            attempt_id: &attempt_id,
        };
        let received = tokio::select! {
            received = rpc::receive(&shared.client, &receive) => received,
            // Pausing must not wait for the long poll, which takes 20 s.
            _ = paused.wait_for(|paused| *paused) => continue,
        };
        match received {
            Ok(messages) => {
                if !messages.is_empty() {
                    attempt_id = ids::message_id();
                    work::dispatch(shared, messages, permits, settings.fifo);
                }
            }
            Err(error) => {
                drop(permits);
                back_off(shared, routed, &error).await;
            }
        }
    }
}

async fn back_off(shared: &Shared, routed: &RoutedQueue, error: &Error) {
    debug!(queue = %routed.queue, %error, "poll failed");
    shared.client.warn_if_denied(error);
    let delay = match error {
        _ if error.is_access_denied() => RETRY_DELAY,
        Error::Transport { .. } | Error::Timeout { .. } => SHORT_RETRY_DELAY,
        _ => RETRY_DELAY,
    };
    if error.code() == Some(Code::TopicNotFound) {
        shared.rescan.notify_one();
    }
    sleep(delay).await;
}
