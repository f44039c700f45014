//! The state of one connection, shared by its requests.

use std::{
    collections::{BTreeSet, HashMap},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use gateway_core::{
    capacity::account::{Account, Charge},
    status::remoting::Rejection,
};
use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::{
    BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic,
    remoting::{Frame, Header},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

use super::{
    cursor::{Cursor, CursorKey, PullState},
    identity::Identity,
    lost_pulls::checks::Checks,
};

/// Maximum bytes queued for a client that does not read. Above it, the connection is closed.
const UNWRITTEN_BYTES: usize = 96 << 20;
/// Above this many queued bytes, pulls return no messages.
const CONGESTED_BYTES: usize = 32 << 20;
/// Bytes accounted for a queued item in addition to its content.
const ITEM_OVERHEAD: usize = 256;
/// Maximum cursors per connection. At the limit, all are cleared.
const CURSORS: usize = 32_768;
/// How long after a consumer group's deletion a request counts as part of the same command.
const DELETION_MEMORY: Duration = Duration::from_mins(1);

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// An encoded frame, or several that have no bodies.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) head: Vec<u8>,
    pub(super) body: Bytes,
    _charge: Charge,
}

impl Outgoing {
    pub(super) fn bytes(&self) -> usize {
        self.head.len() + self.body.len()
    }
}

/// The phases of a connection, in order. See [`super::release`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Open,
    /// Long polls end at once.
    Released,
    /// Nothing is written until the connection ends.
    Holding,
    /// No more requests are read.
    Closed,
}

/// The commits and unlocks in progress.
#[derive(Debug, Default)]
struct Changes {
    sequences: BTreeSet<u64>,
    /// The same, each after a hash of its queue.
    by_queue: BTreeSet<(u64, u64)>,
}

/// The new offsets that a consumer will soon be sent, by consumer group and topic.
pub(super) type PendingResets =
    HashMap<(ConsumerGroup, BrokerName, Topic), Vec<(QueueId, QueueOffset)>>;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) listener: usize,
    pub(super) identity: Identity,
    pub(super) lost_pull_checks: Checks,
    pub(super) is_java: AtomicBool,
    pub(super) follows_go_away: AtomicBool,
    /// There was a send since the last heartbeat.
    pub(super) has_sent: AtomicBool,
    /// A request has named a broker group other than this node's.
    pub(super) names_other_groups: AtomicBool,
    outgoing: mpsc::UnboundedSender<Outgoing>,
    unwritten: Arc<Account>,
    phase: watch::Sender<Phase>,
    next_opaque: AtomicI32,
    awaited: Mutex<HashMap<i32, oneshot::Sender<Frame>>>,
    changes: watch::Sender<Changes>,
    cursors: Mutex<HashMap<CursorKey, Cursor>>,
    pending_resets: Mutex<PendingResets>,
    filter_epoch: watch::Sender<u32>,
    /// When this connection deleted each consumer group, within the last [`DELETION_MEMORY`].
    deleted_groups: Mutex<HashMap<ConsumerGroup, Instant>>,
}

/// A commit or unlock in progress.
#[derive(Debug)]
pub(super) struct Change {
    connection: Arc<Connection>,
    queue: u64,
    sequence: u64,
}

impl Change {
    /// Waits for the earlier commits to the same queue, so that the last one sent is the one that
    /// stays. Each has a deadline.
    pub(super) async fn await_turn(&self) {
        let earlier = (self.queue, 0)..(self.queue, self.sequence);
        let done = |changes: &Changes| changes.by_queue.range(earlier.clone()).next().is_none();
        // Cannot fail: the connection holds the sender.
        let _ = self.connection.changes.subscribe().wait_for(done).await;
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        self.connection.changes.send_modify(|changes| {
            changes.sequences.remove(&self.sequence);
            changes.by_queue.remove(&(self.queue, self.sequence));
        });
    }
}

impl Connection {
    pub(super) fn new(
        peer: SocketAddr,
        local: SocketAddr,
        listener: usize,
        outgoing: mpsc::UnboundedSender<Outgoing>,
        unwritten: Arc<Account>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            peer,
            local,
            listener,
            identity: Identity::new(),
            lost_pull_checks: Checks::default(),
            is_java: AtomicBool::new(false),
            follows_go_away: AtomicBool::new(false),
            has_sent: AtomicBool::new(false),
            names_other_groups: AtomicBool::new(false),
            outgoing,
            unwritten,
            phase: watch::Sender::new(Phase::Open),
            next_opaque: AtomicI32::new(0),
            awaited: Mutex::default(),
            changes: watch::Sender::default(),
            cursors: Mutex::default(),
            pending_resets: Mutex::default(),
            filter_epoch: watch::Sender::new(0),
            deleted_groups: Mutex::default(),
        })
    }

    pub(super) fn note_deleted(&self, group: &ConsumerGroup) {
        let mut deleted = self.deleted_groups.lock();
        deleted.retain(|_, at| at.elapsed() < DELETION_MEMORY);
        deleted.insert(group.clone(), Instant::now());
    }

    pub(super) fn has_just_deleted(&self, group: &ConsumerGroup) -> bool {
        self.deleted_groups.lock().get(group).is_some_and(|at| at.elapsed() < DELETION_MEMORY)
    }

    /// Queues a frame for the client. False if it will not be written.
    pub(super) fn send(&self, frame: Frame) -> bool {
        match frame.encode_head() {
            Ok(head) => self.enqueue(head, frame.body),
            Err(too_large) if frame.is_response() => {
                let instead = Frame::from(Rejection::failed(too_large));
                self.send(instead.responding_to(frame.opaque, frame.serialization))
            }
            Err(error) => {
                tracing::debug!(error = %ErrorChain(&error), code = frame.code, "request to a client dropped");
                false
            }
        }
    }

    /// Queues encoded frames for the client.
    pub(super) fn send_encoded(&self, frames: Vec<u8>) {
        self.enqueue(frames, Bytes::new());
    }

    fn enqueue(&self, head: Vec<u8>, body: Bytes) -> bool {
        let unwritten = &self.unwritten;
        let is_over_budget =
            !body.is_empty() && unwritten.is_exhausted(0) && unwritten.is_congested(0);
        if is_over_budget || unwritten.held() > UNWRITTEN_BYTES {
            self.close();
            return false;
        }
        let charge = unwritten.charge(head.capacity() + body.len() + ITEM_OVERHEAD);
        self.outgoing.send(Outgoing { head, body, _charge: charge }).is_ok()
    }

    pub(super) fn unwritten(&self) -> usize {
        self.unwritten.held()
    }

    /// Whether the client must get no messages now.
    pub(super) fn is_congested(&self) -> bool {
        let unwritten = &self.unwritten;
        unwritten.held() > CONGESTED_BYTES || unwritten.is_congested(0) || unwritten.is_exhausted(0)
    }

    /// Counts the heartbeats that replaced or removed a filter.
    pub(super) fn filter_epoch(&self) -> u32 {
        *self.filter_epoch.borrow()
    }

    pub(super) fn note_filter_change(&self) {
        self.filter_epoch.send_modify(|epoch| *epoch = epoch.wrapping_add(1));
    }

    pub(super) async fn filter_changed(&self, since: u32) {
        // Cannot fail: the connection holds the sender.
        let _ = self.filter_epoch.subscribe().wait_for(|epoch| *epoch != since).await;
    }

    pub(super) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub(super) fn advance(&self, to: Phase) {
        self.phase.send_modify(|phase| *phase = to.max(*phase));
    }

    /// Returns in this phase or a later one.
    pub(super) async fn reached(&self, wanted: Phase) {
        // Cannot fail: `self` holds the sender.
        let _ = self.phase.subscribe().wait_for(|phase| *phase >= wanted).await;
    }

    /// Stops reading requests.
    pub(super) fn close(&self) {
        self.advance(Phase::Closed);
    }

    /// Sends a request to the client and waits for its response.
    pub(super) async fn request(&self, request: Frame, within: Duration) -> Option<Frame> {
        let opaque = self.next_opaque.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        {
            // The caller of an earlier request may have stopped waiting.
            let mut awaited = self.awaited();
            awaited.retain(|_, waiting| !waiting.is_closed());
            awaited.insert(opaque, sender);
        }

        let is_sent = self.send(Frame { opaque, ..request });
        let response =
            if is_sent { timeout(within, response).await.ok().and_then(Result::ok) } else { None };
        self.awaited().remove(&opaque);
        response
    }

    /// Completes the pending request that `response` belongs to.
    pub(super) fn responded(&self, response: Frame) {
        if let Some(waiting) = self.awaited().remove(&response.opaque) {
            // The request may have just timed out.
            let _ = waiting.send(response);
        }
    }

    fn awaited(&self) -> MutexGuard<'_, HashMap<i32, oneshot::Sender<Frame>>> {
        self.awaited.lock()
    }

    pub(super) fn begin_change(self: &Arc<Self>, sequence: u64, request: &Header) -> Change {
        let queue = queue_hash(request);
        self.changes.send_if_modified(|changes| {
            changes.sequences.insert(sequence);
            changes.by_queue.insert((queue, sequence));
            // Nobody waits for a later change.
            false
        });
        Change { connection: Arc::clone(self), queue, sequence }
    }

    /// Whether a commit to the request's queue is in progress.
    pub(super) fn has_change(&self, request: &Header) -> bool {
        let by_queue = &self.changes.borrow().by_queue;
        let queue = (!by_queue.is_empty()).then(|| queue_hash(request));
        queue.is_some_and(|queue| by_queue.range((queue, 0)..=(queue, u64::MAX)).next().is_some())
    }

    /// Waits for the commits and unlocks that preceded a request. Each has a deadline.
    pub(super) async fn changes_before(&self, sequence: u64) {
        let done = |changes: &Changes| changes.sequences.range(..sequence).next().is_none();
        // Cannot fail: `self` holds the sender.
        let _ = self.changes.subscribe().wait_for(done).await;
    }

    pub(super) fn pending_resets(&self) -> MutexGuard<'_, PendingResets> {
        self.pending_resets.lock()
    }

    /// Unlike [`Self::cursor`], it adds no cursor.
    pub(super) fn pull_state(&self, key: &CursorKey) -> PullState {
        let cursors = self.cursors.lock();
        cursors.get(key).map(Cursor::pull_state).unwrap_or_default()
    }

    pub(super) fn cursor<T>(&self, key: &CursorKey, change: impl FnOnce(&mut Cursor) -> T) -> T {
        let mut cursors = self.cursors.lock();
        if let Some(cursor) = cursors.get_mut(key) {
            return change(cursor);
        }
        if cursors.len() >= CURSORS {
            cursors.clear();
        }
        change(cursors.entry(key.clone()).or_default())
    }
}

fn queue_hash(request: &Header) -> u64 {
    let names = ["consumerGroup", "topic", "queueId", "bname"].map(|name| request.field(name));
    BuildHasherDefault::<DefaultHasher>::default().hash_one(names)
}
