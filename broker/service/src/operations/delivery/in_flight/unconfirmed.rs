//! Tracks the deliveries in each receive response until its access point reports the outcome. Uses
//! no clock and no network.
//!
//! An access point whose session ended has a grace period to reconnect, after which its responses
//! count as lost. This state is local to the leader; `receipts` covers a leader change.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Timestamp, Topic, hop::CallId};

use crate::machine::{Handle, RequeuedDelivery};
use crate::operations::clients::SessionId;

/// A live access point opens its next session within this time.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Grace period for an access point without a session yet, which may be busy after the whole
/// cluster lost its leader.
const FIRST_SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum outcomes kept per access point for calls that are not registered yet: a report may
/// overtake its call.
const MAX_EARLY_OUTCOMES: usize = 16_384;

/// The deliveries of one response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryBatch {
    /// The consumer group.
    pub group: ConsumerGroup,
    /// The topic.
    pub topic: Topic,
    /// The receiving client.
    pub client: ClientId,
    /// In the order in which they are written.
    pub deliveries: Vec<Outgoing>,
}

/// One delivery of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outgoing {
    /// Identifies the delivery.
    pub handle: Handle,
    /// When it was delivered.
    pub since: Timestamp,
    /// Number of attempts, including this one.
    pub attempt: u32,
    /// Number of attempts before this one.
    pub before: u32,
    /// An earlier response to the same call also contained it.
    pub repeated: bool,
}

/// The outcome of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResponseOutcome {
    /// Number of messages written to the client.
    pub passed: usize,
    /// Whether the client has those messages; otherwise it discards them.
    pub read: bool,
}

impl ResponseOutcome {
    /// The outcome is unknown.
    pub const UNKNOWN: Self = ResponseOutcome { passed: usize::MAX, read: false };
}

impl DeliveryBatch {
    /// Whether the client may already hold these messages. A delayed call can arrive after its own
    /// retry, and then the client no longer waits for its response.
    pub(crate) fn may_be_held(&self) -> bool {
        self.deliveries.iter().any(|out| out.repeated)
    }

    /// The deliveries to release. A message that the client may have seen counts as attempted,
    /// because it might be the one that crashes its consumers.
    pub(crate) fn to_release(&self, end: ResponseOutcome) -> Vec<RequeuedDelivery> {
        let (seen, unseen) = self.deliveries.split_at(end.passed.min(self.deliveries.len()));
        let seen = seen.iter().filter(|_| !end.read).map(|out| out.returned(out.attempt));
        seen.chain(unseen.iter().map(|out| out.returned(out.before))).collect()
    }
}

impl Outgoing {
    fn returned(&self, attempt: u32) -> RequeuedDelivery {
        RequeuedDelivery { handle: self.handle, since: self.since, attempt }
    }
}

/// All unconfirmed responses.
#[derive(Debug)]
pub struct UnconfirmedDeliveries {
    bound: usize,
    count: usize,
    points: HashMap<u64, AccessPoint>,
}

/// An access point.
#[derive(Debug)]
struct AccessPoint {
    sessions: HashSet<SessionId>,
    /// When its responses count as lost, unless it has a session by then.
    lost_at: Option<Instant>,
    batches: HashMap<u64, DeliveryBatch>,
    early: EarlyOutcomes,
}

/// The latest [`MAX_EARLY_OUTCOMES`] outcomes of calls that are not registered yet.
#[derive(Debug, Default)]
struct EarlyOutcomes {
    ends: HashMap<u64, ResponseOutcome>,
    /// Call numbers in arrival order, including some that were already removed from `ends`.
    order: VecDeque<u64>,
}

impl UnconfirmedDeliveries {
    /// Creates an empty tracker. Callers should stop delivering at `bound` responses.
    pub fn new(bound: usize) -> Self {
        UnconfirmedDeliveries { bound, count: 0, points: HashMap::new() }
    }

    /// Whether the limit is reached.
    pub fn is_full(&self) -> bool {
        self.count >= self.bound
    }

    /// Number of unconfirmed responses.
    pub fn len(&self) -> usize {
        self.count
    }

    /// True if no response is unconfirmed.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Forgets all responses on a role change. Open sessions stay: they may already belong to the
    /// new term, and each reports its own end.
    pub fn clear(&mut self) {
        self.points.retain(|_, point| !point.sessions.is_empty());
        self.points.values_mut().for_each(|point| point.batches.clear());
        self.count = 0;
    }

    /// Registers a session of an access point.
    pub fn open(&mut self, point: u64, session: SessionId, now: Instant) {
        let point = self.points.entry(point).or_insert_with(|| AccessPoint::new(now));
        point.sessions.insert(session);
        point.lost_at = None;
    }

    /// Deregisters a session, and starts the grace period if it was the last one.
    pub fn close(&mut self, point: u64, session: SessionId, now: Instant) {
        if let Some(point) = self.points.get_mut(&point)
            && point.sessions.remove(&session)
            && point.sessions.is_empty()
        {
            point.lost_at = Some(now + RECONNECT_TIMEOUT);
        }
    }

    /// Registers a response. Returns it with its outcome if that was already reported.
    pub fn send(
        &mut self,
        call: CallId,
        batch: DeliveryBatch,
        now: Instant,
    ) -> Option<(DeliveryBatch, ResponseOutcome)> {
        let point = self.points.entry(call.access_point).or_insert_with(|| AccessPoint::new(now));
        if let Some(end) = point.early.ends.remove(&call.number) {
            return Some((batch, end));
        }
        if let Some(before) = point.batches.insert(call.number, batch) {
            // No RaftMQ access point reuses a call id.
            return Some((before, ResponseOutcome::UNKNOWN));
        }
        self.count += 1;
        None
    }

    /// Records the outcome of a response. Returns its deliveries if it is registered.
    pub fn ended(
        &mut self,
        point: u64,
        number: u64,
        end: ResponseOutcome,
        now: Instant,
    ) -> Option<DeliveryBatch> {
        let point = self.points.entry(point).or_insert_with(|| AccessPoint::new(now));
        if let Some(batch) = point.batches.remove(&number) {
            self.count -= 1;
            return Some(batch);
        }
        point.early.add(number, end);
        None
    }

    /// Removes and returns the responses of access points that did not reconnect.
    pub fn lost(&mut self, now: Instant) -> Vec<DeliveryBatch> {
        let lost: Vec<DeliveryBatch> = self
            .points
            .extract_if(|_, point| point.lost_at.is_some_and(|at| at <= now))
            .flat_map(|(_, point)| point.batches.into_values())
            .collect();
        self.count -= lost.len();
        lost
    }

    pub(super) fn delivery_ids(&self) -> HashSet<u64> {
        let batches = self.points.values().flat_map(|point| point.batches.values());
        batches.filter_map(|batch| Some(batch.deliveries.first()?.handle.delivery)).collect()
    }
}

impl AccessPoint {
    fn new(now: Instant) -> Self {
        AccessPoint {
            sessions: HashSet::new(),
            lost_at: Some(now + FIRST_SESSION_TIMEOUT),
            batches: HashMap::new(),
            early: EarlyOutcomes::default(),
        }
    }
}

impl EarlyOutcomes {
    fn add(&mut self, number: u64, end: ResponseOutcome) {
        if self.order.len() == MAX_EARLY_OUTCOMES
            && let Some(oldest) = self.order.pop_front()
        {
            self.ends.remove(&oldest);
        }
        self.ends.insert(number, end);
        self.order.push_back(number);
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;

    const POINT: u64 = 7;

    fn call(number: u64) -> CallId {
        CallId { access_point: POINT, number }
    }

    fn batch(count: u64) -> DeliveryBatch {
        let outgoing = |offset| Outgoing {
            handle: Handle { queue: QueueId(0), offset: QueueOffset(offset), delivery: 9 },
            since: Timestamp(5),
            attempt: 3,
            before: 2,
            repeated: false,
        };
        DeliveryBatch {
            group: "g".parse().expect("valid"),
            topic: "t".parse().expect("valid"),
            client: "c".parse().expect("valid"),
            deliveries: (0..count).map(outgoing).collect(),
        }
    }

    fn session(number: u64) -> SessionId {
        SessionId(number)
    }

    fn end(passed: usize, read: bool) -> ResponseOutcome {
        ResponseOutcome { passed, read }
    }

    #[test]
    fn what_goes_back_is_what_the_client_does_not_have() {
        let left = |passed, read| -> Vec<(u64, u32)> {
            let left = batch(3).to_release(end(passed, read));
            left.iter().map(|r| (r.handle.offset.0, r.attempt)).collect()
        };
        assert_eq!(left(3, true), []);
        assert_eq!(left(1, true), [(1, 2), (2, 2)]);
        assert_eq!(left(0, false), [(0, 2), (1, 2), (2, 2)]);
        assert_eq!(left(2, false), [(0, 3), (1, 3), (2, 2)]);
        assert_eq!(batch(1).to_release(ResponseOutcome::UNKNOWN)[0].attempt, 3);
    }

    #[test]
    fn an_end_finds_its_answer_whichever_comes_first() {
        let now = Instant::now();
        let mut out = UnconfirmedDeliveries::new(9);
        assert_eq!(out.send(call(1), batch(1), now), None);
        assert_eq!(out.ended(POINT, 1, end(1, true), now), Some(batch(1)));
        assert_eq!(out.ended(POINT, 2, end(0, false), now), None);
        assert_eq!(out.send(call(2), batch(2), now), Some((batch(2), end(0, false))));
        assert!(out.is_empty());
        assert_eq!(out.ended(8, 3, end(0, false), now), None);
        assert_eq!(out.send(call(3), batch(1), now), None, "another access point's call 3");
    }

    #[test]
    fn answers_are_lost_with_an_access_point_that_does_not_come_back() {
        let now = Instant::now();
        let mut out = UnconfirmedDeliveries::new(9);
        out.open(POINT, session(1), now);
        out.send(call(1), batch(1), now);
        assert!(out.lost(now + 2 * FIRST_SESSION_TIMEOUT).is_empty(), "it is there");
        out.open(POINT, session(2), now);
        out.close(POINT, session(1), now);
        assert!(out.lost(now + RECONNECT_TIMEOUT).is_empty(), "it has another session");
        out.close(POINT, session(2), now);
        out.close(POINT, session(2), now + RECONNECT_TIMEOUT);
        assert!(out.lost(now + RECONNECT_TIMEOUT / 2).is_empty());
        assert_eq!(out.lost(now + RECONNECT_TIMEOUT), [batch(1)]);
        assert!(out.is_empty() && out.lost(now + 2 * RECONNECT_TIMEOUT).is_empty());
    }

    #[test]
    fn an_access_point_has_time_to_introduce_itself() {
        let now = Instant::now();
        let mut out = UnconfirmedDeliveries::new(9);
        out.send(call(1), batch(1), now);
        assert!(out.lost(now + RECONNECT_TIMEOUT).is_empty());
        out.open(POINT, session(1), now + RECONNECT_TIMEOUT);
        assert!(out.lost(now + FIRST_SESSION_TIMEOUT).is_empty());
        let mut silent = UnconfirmedDeliveries::new(9);
        silent.send(call(1), batch(1), now);
        assert_eq!(silent.lost(now + FIRST_SESSION_TIMEOUT), [batch(1)]);
    }

    #[test]
    fn a_session_that_opens_before_the_role_change_is_handled_stays_open() {
        let now = Instant::now();
        let mut out = UnconfirmedDeliveries::new(9);
        out.open(POINT, session(1), now);
        out.send(call(1), batch(1), now);
        out.clear();
        out.send(call(2), batch(2), now);
        assert_eq!(out.lost(now + FIRST_SESSION_TIMEOUT), []);
        out.close(POINT, session(1), now);
        assert_eq!(out.lost(now + RECONNECT_TIMEOUT), [batch(2)]);
    }

    #[test]
    fn it_has_a_bound_and_forgets_what_came_too_early_long_ago() {
        let now = Instant::now();
        let mut out = UnconfirmedDeliveries::new(1);
        assert!(!out.is_full());
        out.send(call(1), batch(1), now);
        assert!(out.is_full());
        out.clear();
        assert!(!out.is_full());
        for number in 0..=MAX_EARLY_OUTCOMES as u64 {
            out.ended(POINT, number, end(0, false), now);
        }
        assert_eq!(out.points[&POINT].early.ends.len(), MAX_EARLY_OUTCOMES);
        assert_eq!(out.send(call(0), batch(1), now), None, "forgotten");
        assert!(out.send(call(1), batch(1), now).is_some());
    }
}
