//! Sends messages concurrently, in an open or a closed loop.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use parking_lot::Mutex;
use proto::{SendMessageRequest, v2};
use tokio::{task::JoinSet, time};

use super::{
    bit_set::BitSet,
    connection::{self, Client},
    load::LoadArgs,
    pacing::{Pace, Schedule},
    progress::Progress,
    recorder::{Recorder, Summary, Window},
    template::{MessageSpec, Run, Stamp, Template},
};

/// A closed loop's first delay after a failure. It doubles each time, so that a struggling server
/// is not overwhelmed.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Load is spread over this many queues at most.
const MAX_QUEUES: usize = 256;

/// The results of the senders.
#[derive(Clone, Debug)]
pub(super) struct ProduceStats {
    pub(super) sends: Summary,
    /// Sends of an open loop that were due when no sender was free.
    pub(super) not_sent: u64,
}

struct Shared {
    pace: Pace,
    /// One per queue, used round-robin as by the official producers.
    templates: Vec<Template>,
    batch: usize,
    next_number: AtomicU64,
    recorder: Mutex<Recorder>,
    /// The acknowledged messages, if the caller tracks them.
    stored: Option<Arc<Mutex<BitSet>>>,
}

/// The measurement window of a load that starts now.
pub(super) fn window(load: &LoadArgs) -> Window {
    let from = Instant::now() + load.warm_up;
    Window { from, to: from + load.duration }
}

/// Sends until the window closes, and waits for the last responses.
pub(super) async fn run(
    load: &LoadArgs,
    clients: &[Client],
    queues: &[v2::MessageQueue],
    run: Run,
    window: Window,
    stored: Option<Arc<Mutex<BitSet>>>,
    progress: &Progress,
) -> Result<ProduceStats> {
    let templates: Result<Vec<_>> =
        queues.iter().take(MAX_QUEUES).map(|queue| template(load, run, queue.id)).collect();
    let pace = match load.rate {
        None => Pace::closed(window.to),
        Some(rate) => Pace::open(Schedule::new(Instant::now(), load.batch as u64, rate), window.to),
    };
    let shared = Arc::new(Shared {
        pace,
        templates: templates?,
        batch: load.batch,
        next_number: AtomicU64::new(0),
        recorder: Mutex::new(Recorder::new(window)),
        stored,
    });
    let mut senders = JoinSet::new();
    for n in 0..load.in_flight {
        senders.spawn(send_until_the_end(clients[n % clients.len()].clone(), Arc::clone(&shared)));
    }
    progress.watch("sending", window, || recorded(&shared).total(), &mut senders).await?;
    let shared = Arc::into_inner(shared).expect("the senders are gone");
    let sends = shared.recorder.into_inner().summary();
    Ok(ProduceStats { sends, not_sent: shared.pace.not_sent() })
}

/// The template of the messages for one queue.
pub(super) fn template(load: &LoadArgs, run: Run, queue_id: i32) -> Result<Template> {
    let tag = load.tag.as_deref();
    let spec = MessageSpec { topic: &load.topic, size: load.size, tag, keys: load.keys, queue_id };
    Template::new(run, &spec)
}

fn recorded(shared: &Shared) -> parking_lot::MutexGuard<'_, Recorder> {
    shared.recorder.lock()
}

async fn send_until_the_end(mut client: Client, shared: Arc<Shared>) {
    let mut backoff = INITIAL_BACKOFF;
    while let Some(due) = shared.pace.next().await {
        let count = shared.batch as u64;
        let first = shared.next_number.fetch_add(count, Ordering::Relaxed);
        let turn = usize::try_from(first / count).expect("as many as fit the memory");
        let template = &shared.templates[turn % shared.templates.len()];
        let message = |number| template.message(Stamp { number, due });
        let request =
            SendMessageRequest { messages: (first..first + count).map(message).collect() };
        let outcome = send(&mut client, request).await;
        let ended = Instant::now();
        match outcome {
            Ok(()) => {
                backoff = INITIAL_BACKOFF;
                recorded(&shared).success(due, ended, count);
                if let Some(stored) = &shared.stored {
                    let mut stored = stored.lock();
                    for number in first..first + count {
                        stored.insert(number);
                    }
                }
            }
            Err(what) => {
                recorded(&shared).failure(due, &what);
                if matches!(shared.pace, Pace::Closed { .. }) {
                    time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }
    }
}

/// Sends one request. Fails with the name of the failure unless all its messages are stored.
pub(super) async fn send(client: &mut Client, request: SendMessageRequest) -> Result<(), String> {
    let expected = request.messages.len();
    // The call's deadline, plus a margin in case it is not enforced.
    let deadline = client.timeout() + Duration::from_secs(1);
    let response = match time::timeout(deadline, call(client, request)).await {
        Ok(response) => response?,
        Err(_) => return Err("no answer".into()),
    };
    connection::check_status(response.status.as_ref())?;
    // Apache's proxy returns one entry for a whole batch.
    if ![1, expected].contains(&response.entries.len()) {
        return Err("answer without an entry for each message".into());
    }
    response.entries.iter().try_for_each(|entry| connection::check_status(entry.status.as_ref()))
}

async fn call(
    client: &mut Client,
    request: SendMessageRequest,
) -> Result<v2::SendMessageResponse, String> {
    if let Some(produce_stream) = client.produce_stream() {
        return produce_stream.send(request).await.ok_or_else(|| "produce stream broke".into());
    }
    let request = client.request(request);
    let response = client.rpc.send_message(request).await;
    response.map(tonic::Response::into_inner).map_err(|status| connection::failure(&status))
}
