//! A push consumer's queue assignment and long polls.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use tracing::{debug, info};

use super::{Shared, work};
use crate::{
    Code, Error, FilterExpression,
    consumer::rpc::{self, Receive},
    ids,
    route::Placed,
    settings::Role,
};

/// Interval between assignment refreshes, as in the official clients.
const SCAN: Duration = Duration::from_secs(5);
/// Delay after a failed poll.
const PAUSE: Duration = Duration::from_secs(1);
/// Delay after a connection failure: short, because another address is available by then.
const SHORT_PAUSE: Duration = Duration::from_millis(50);

/// The queue and filter that identify a poll.
type Polled = (Placed, FilterExpression);

/// Polls the assigned queues until the consumer stops.
pub(super) async fn keep_assignments(shared: Arc<Shared>) {
    let mut stopping = shared.stopping.subscribe();
    let mut polls: HashMap<Polled, watch::Sender<bool>> = HashMap::new();
    loop {
        scan(&shared, &mut polls).await;
        tokio::select! {
            () = sleep(SCAN) => {}
            () = shared.rescan.notified() => {}
            _ = stopping.wait_for(|stopping| *stopping) => break,
        }
    }
    // Each poll watches `stopping` itself.
}

/// Starts polls of newly assigned queues, and stops those of unassigned ones. If the query fails,
/// the assignment is kept.
async fn scan(shared: &Arc<Shared>, polls: &mut HashMap<Polled, watch::Sender<bool>>) {
    let subscriptions = match &*shared.client.role.borrow() {
        Role::Consumer { subscriptions, .. } => subscriptions.clone(),
        Role::Producer { .. } => Vec::new(),
    };
    polls.retain(|(placed, filter), stop| {
        let kept = subscriptions
            .iter()
            .any(|(topic, wanted)| topic == placed.queue.topic() && wanted == filter);
        if !kept {
            stop.send_replace(true);
        }
        kept
    });
    for (topic, filter) in subscriptions {
        let assigned = match rpc::assignments(&shared.client, &shared.group, &topic).await {
            Ok(assigned) => assigned,
            Err(error) => {
                debug!(%topic, %error, "assignments not asked for anew");
                shared.client.warn_if_denied(&error);
                continue;
            }
        };
        polls.retain(|(placed, _), stop| {
            let kept = placed.queue.topic() != topic || assigned.contains(placed);
            if !kept {
                info!(queue = %placed.queue, "queue unassigned");
                stop.send_replace(true);
            }
            kept
        });
        for placed in assigned {
            polls.entry((placed.clone(), filter.clone())).or_insert_with(|| {
                let stop = watch::Sender::new(false);
                let stopped = stop.subscribe();
                tokio::spawn(poll_until(Arc::clone(shared), placed, filter.clone(), stopped));
                stop
            });
        }
    }
}

async fn poll_until(
    shared: Arc<Shared>,
    placed: Placed,
    filter: FilterExpression,
    mut stop: watch::Receiver<bool>,
) {
    let mut stopping = shared.stopping.subscribe();
    tokio::select! {
        () = poll(&shared, &placed, &filter) => {}
        _ = stop.wait_for(|stop| *stop) => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}

/// Receives and dispatches messages in a loop. They are dispatched before the next await, so that
/// cancellation cannot drop them.
async fn poll(shared: &Arc<Shared>, placed: &Placed, filter: &FilterExpression) {
    let mut paused = shared.paused.subscribe();
    let mut attempt_id = ids::message_id();
    loop {
        let Ok(_) = paused.wait_for(|paused| !paused).await else { return };
        let settings = shared.client.settings();
        // Wait for one permit, then take more if they are available.
        let Ok(mut room) = Arc::clone(&shared.room).acquire_owned().await else { return };
        let more = shared.room.available_permits().min(settings.receive_batch.saturating_sub(1));
        if let Ok(more) = u32::try_from(more)
            && let Ok(more) = Arc::clone(&shared.room).try_acquire_many_owned(more)
        {
            room.merge(more);
        }
        let receive = Receive {
            group: &shared.group,
            placed,
            filter,
            batch: room.num_permits(),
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
                    work::begin(shared, messages, room, settings.fifo);
                }
            }
            Err(error) => {
                drop(room);
                pause_after(shared, placed, &error).await;
            }
        }
    }
}

async fn pause_after(shared: &Shared, placed: &Placed, error: &Error) {
    debug!(queue = %placed.queue, %error, "poll failed");
    shared.client.warn_if_denied(error);
    let pause = match error {
        _ if error.is_access_denied() => PAUSE,
        Error::Transport { .. } | Error::Timeout { .. } => SHORT_PAUSE,
        _ => PAUSE,
    };
    if error.code() == Some(Code::TopicNotFound) {
        shared.rescan.notify_one();
    }
    sleep(pause).await;
}
