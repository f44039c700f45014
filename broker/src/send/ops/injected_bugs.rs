//! The faulty behaviour of operations when a bug is injected; see [`commitlog::Bug`].

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use proto::{QueueId, QueueOffset, Topic};

use crate::{
    Error,
    engine::{Broker, Command, Outcome, commands::outcome::AppendResult, unexpected},
    send::commands::{Append, NewMessage},
};

/// How long an ack exists only in the leader's memory.
const LATER: Duration = Duration::from_millis(200);

/// How long a stale committed offset is cached.
const STALE_FOR: Duration = Duration::from_secs(1);

static STALE_OFFSETS: Mutex<BTreeMap<(Topic, QueueId), (QueueOffset, Instant)>> =
    Mutex::new(BTreeMap::new());

/// B08: returns a recently cached committed offset instead of the current one.
pub(crate) fn stale_offset(topic: &Topic, queue: QueueId, committed: QueueOffset) -> QueueOffset {
    let mut cached = STALE_OFFSETS.lock().expect("no holder panics");
    let stale_offset = cached.entry((topic.clone(), queue)).or_insert((committed, Instant::now()));
    if stale_offset.1.elapsed() > STALE_FOR {
        *stale_offset = (committed, Instant::now());
    }
    stale_offset.0
}

/// B15: proposes the command only after the response was sent.
pub(crate) fn propose_later(broker: &Broker, command: &Command, deadline: Instant) {
    let (group, fault) = (broker.group.clone(), broker.settings.fault.clone());
    let parts = command.encode();
    tokio::spawn(async move {
        tokio::time::sleep(LATER).await;
        // The caller has already received a success response.
        let _ = crate::engine::propose::propose(&group, &fault, parts, deadline + LATER).await;
    });
}

/// B27: removes the first message from a batch and appends it separately.
pub(super) async fn append_first(
    broker: &Broker,
    (topic, queue): (&Topic, QueueId),
    messages: &mut Vec<NewMessage>,
    deadline: Instant,
) -> Result<Vec<AppendResult>, Error> {
    let first = vec![messages.remove(0)];
    let command = Command::Append(Append { topic: topic.clone(), queue, messages: first });
    match broker.propose(&command, deadline).await? {
        Outcome::Appended { messages, .. } => Ok(messages),
        other => unexpected(&other),
    }
}
