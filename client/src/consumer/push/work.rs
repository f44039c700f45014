//! Processes received messages: calls the listener, then acknowledges, releases or dead-letters.

use std::{collections::HashMap, future::Future, sync::Arc, time::Duration};

use tokio::{sync::OwnedSemaphorePermit, time::sleep};
use tracing::{Instrument, info_span, warn};

use super::{ConsumeResult, Shared};
use crate::{Error, MessageView, Outcome, consumer::rpc};

/// Attempts to release a failed message. After that its invisible duration is left to expire.
const RELEASE_ATTEMPTS: u32 = 5;
/// Attempts to dead-letter a message. After that it is left to the server.
const DEAD_LETTER_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Spawns the processing of a received batch. Each message holds one of `permits` until its outcome
/// is known.
pub(super) fn dispatch(
    shared: &Arc<Shared>,
    messages: Vec<MessageView>,
    mut permits: OwnedSemaphorePermit,
    fifo: bool,
) {
    let mut held = |message| permits.split(1).map(|permit| (message, permit));
    if !fifo {
        for message in messages {
            let Some((message, permit)) = held(message) else { return };
            let shared = Arc::clone(shared);
            tokio::spawn(async move {
                consume(&shared, message).await;
                drop(permit);
            });
        }
        return;
    }
    // Process each message group sequentially. Messages without a group form one group.
    let mut groups: HashMap<(i32, Option<String>), Vec<_>> = HashMap::new();
    for message in messages {
        let key = (message.queue().id(), message.message_group().map(str::to_owned));
        groups.entry(key).or_default().extend(held(message));
    }
    for group in groups.into_values() {
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            for (message, permit) in group {
                // Later messages must not overtake one that is unresolved.
                if !consume_in_order(&shared, message).await {
                    return;
                }
                drop(permit);
            }
        });
    }
}

/// Calls the listener once a permit is free; `None` if the consumer stopped first.
async fn call(shared: &Shared, message: &MessageView) -> Option<ConsumeResult> {
    let _permit = shared.listener_permits.acquire().await.ok()?;
    if shared.is_stopping() { None } else { Some(listen(shared, message).await) }
}

async fn listen(shared: &Shared, message: &MessageView) -> ConsumeResult {
    let span = info_span!(
        "process",
        topic = message.topic(),
        message_id = message.message_id(),
        attempt = message.delivery_attempt(),
        parent = tracing::field::Empty,
    );
    if let Some(propagation) = &shared.propagation {
        propagation.resume(&span, message);
    }
    shared.listener.consume(message.clone()).instrument(span).await
}

/// Acknowledges first, and then calls the listener even if the consumer stops, because no other
/// consumer will get the message. Returns whether the next message may follow.
async fn consume_at_most_once(shared: &Shared, message: MessageView) -> bool {
    let Ok(_permit) = shared.listener_permits.acquire().await else { return false };
    if shared.is_stopping() || !shared.acker.ack(message.clone()).await {
        return false;
    }
    listen(shared, &message).await;
    true
}

async fn consume(shared: &Shared, message: MessageView) {
    if shared.at_most_once {
        consume_at_most_once(shared, message).await;
        return;
    }
    match call(shared, &message).await {
        Some(ConsumeResult::Success) => {
            shared.acker.ack(message).await;
        }
        Some(ConsumeResult::Failure) => release(shared, &message).await,
        None => {}
    }
}

/// Releases a message for redelivery after the backoff of its attempt.
async fn release(shared: &Shared, message: &MessageView) {
    let wait = shared.client.settings().backoff.after(message.delivery_attempt());
    retry(RELEASE_ATTEMPTS, "released", || async {
        rpc::change_invisible(&shared.client, &shared.group, message, wait).await.map(|_| ())
    })
    .await;
}

/// Returns whether the next message of its group may be consumed.
async fn consume_in_order(shared: &Shared, message: MessageView) -> bool {
    if shared.at_most_once {
        return consume_at_most_once(shared, message).await;
    }
    let mut attempt = message.delivery_attempt();
    loop {
        let settings = shared.client.settings();
        match call(shared, &message).await {
            None => return false,
            Some(ConsumeResult::Success) => return shared.acker.ack(message).await,
            Some(ConsumeResult::Failure) if attempt >= settings.attempts => {
                return retry(DEAD_LETTER_ATTEMPTS, "moved to the dead-letter queue", || async {
                    let client = &shared.client;
                    let group = &shared.group;
                    rpc::dead_letter(client, group, &message, attempt, settings.attempts).await
                })
                .await;
            }
            Some(ConsumeResult::Failure) => {
                let mut stopping = shared.stopping.subscribe();
                tokio::select! {
                    () = sleep(settings.backoff.after(attempt)) => attempt += 1,
                    _ = stopping.wait_for(|stopping| *stopping) => return false,
                }
            }
        }
    }
}

/// Retries until `call` succeeds, is rejected or has failed `times` times. Returns whether it
/// succeeded.
async fn retry<F>(times: u32, what: &str, call: impl Fn() -> F) -> bool
where
    F: Future<Output = Result<(), Error>>,
{
    for attempt in 1..=times {
        match call().await {
            Ok(()) => return true,
            Err(error) if error.outcome() == Outcome::Rejected || attempt == times => {
                warn!(%error, "a message could not be {what}");
                return false;
            }
            Err(_) => sleep(RETRY_DELAY * attempt).await,
        }
    }
    false
}
