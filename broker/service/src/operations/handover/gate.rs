//! Decides which messages an ordered consumer group may get during a hand-over.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use commitlog::Bug;
use parking_lot::MutexGuard;
use proto::admin::HandoverBacklog;
use proto::placement::Arrival;
use proto::placement_rpc::PlacementHistory;
use proto::{BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic};

use super::HandoverOps;
use crate::machine::{HandoverMark, State};
use crate::monitoring::guards::Guard;
use crate::replica::SubscriptionKey;

/// A reset reaches the broker groups one by one. What they report sooner may be from before it.
const RESET_DELAY: Duration = Duration::from_secs(2);

/// The consumer groups that have met a hand-over here lately. Only the leader has any.
pub(super) type Watches = HashMap<SubscriptionKey, Watch>;

#[derive(Debug, Clone)]
pub(super) struct Watch {
    pub(super) mark: HandoverMark,
    pub(super) last_request: Instant,
    /// The leaders are not asked before this.
    pub(super) begins: Instant,
    pub(super) evidence: Arc<Evidence>,
    /// When the reported backlogs last changed.
    pub(super) last_progress: Instant,
}

impl Watch {
    fn new(mark: HandoverMark, now: Instant) -> Self {
        let delay = if mark.reset == 0 { Duration::ZERO } else { RESET_DELAY };
        Self {
            mark,
            last_request: now,
            begins: now + delay,
            evidence: Arc::default(),
            last_progress: now,
        }
    }

    /// Whether the consumer group was neither reset nor deleted since.
    pub(super) fn is_for(&self, mark: HandoverMark) -> bool {
        (self.mark.born, self.mark.reset) == (mark.born, mark.reset)
    }
}

/// The last report of each leader. An old one stays true: finished messages stay finished.
#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    /// All of the topic's broker groups had at least this placement when they reported.
    pub(super) version: u64,
    pub(super) reports: BTreeMap<BrokerName, Report>,
}

impl Evidence {
    /// The earlier messages that are not finished.
    pub(super) fn unfinished(&self) -> u64 {
        let backlogs = self.reports.values().flat_map(|report| &report.backlogs);
        backlogs.map(|backlog| backlog.undelivered + backlog.unacknowledged).sum()
    }
}

#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) version: u64,
    pub(super) backlogs: Vec<HandoverBacklog>,
    pub(super) time: Instant,
}

/// The hand-overs of one topic to one consumer group, for one scan.
pub(crate) struct Gate {
    history: Arc<PlacementHistory>,
    finished: u64,
    evidence: Arc<Evidence>,
    own: BrokerName,
}

impl Gate {
    /// Whether a message must wait for messages in other queues.
    pub(crate) fn holds(&self, queue: QueueId, offset: QueueOffset, message_group: u64) -> bool {
        let Some(arrival) = self.history.arrival(self.finished, queue, offset, message_group)
        else {
            return false;
        };
        let (Arrival::MessageGroup(version) | Arrival::Topic(version)) = arrival;

        let may_have_earlier = |backlog: &HandoverBacklog| {
            if backlog.message_groups.is_empty() {
                matches!(arrival, Arrival::Topic(_)) || backlog.may_have(message_group)
            } else {
                backlog.message_groups.binary_search(&message_group).is_ok()
            }
        };
        let blocks = |host: &BrokerName, backlog: &HandoverBacklog| {
            // Within a queue, a message group keeps its order anyway.
            let is_same_queue = backlog.queue_id == queue.0 && *host == self.own;
            backlog.placement_version < version && !is_same_queue && may_have_earlier(backlog)
        };
        let mut reports = self.evidence.reports.iter();
        self.evidence.version < version
            || reports
                .any(|(host, report)| report.backlogs.iter().any(|backlog| blocks(host, backlog)))
    }
}

impl HandoverOps {
    pub(super) fn watches(&self) -> MutexGuard<'_, Watches> {
        self.watches.lock()
    }

    pub(super) fn may_hold(&self) -> bool {
        self.replica.is_on(Guard::Handovers) && !Bug::B17.is_injected()
    }

    /// `None` if the consumer group is not ordered, or has nothing to wait for.
    pub(crate) fn gate(&self, state: &State, group: &ConsumerGroup, topic: &Topic) -> Option<Gate> {
        let history = state.catalog.placement_history(topic)?;
        if !state.receives_in_order(group, topic) || !self.may_hold() {
            return None;
        }
        let mark = state.handover_mark(group, topic);
        history.has_arrivals(mark.finished).then(|| Gate {
            history: Arc::clone(history),
            finished: mark.finished,
            evidence: self.watch(group, topic, mark),
            own: self.replica.name().clone(),
        })
    }

    /// The first offset that a pull must not get yet. A pull cannot pass over a message, so a queue
    /// that has gained keys waits as a whole.
    pub(crate) fn first_held(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<QueueOffset> {
        let (first, mark) = self.view.read(|state| {
            let history = state.catalog.placement_history(topic)?;
            let mark = state.handover_mark(group, topic);
            let first = history.arrivals_in(mark.finished, queue).last()?.first_offset(queue);
            state.pulls_in_order(group, topic).then_some((first, mark))
        })?;
        // Broadcasting members commit no offsets, so their wait could never end.
        if self.clients.only_broadcasts(group) || !self.may_hold() {
            return None;
        }

        if self.replica.is_leader() {
            self.watch(group, topic, mark);
        }
        Some(first)
    }

    /// Has the leaders asked for a consumer group's progress, and returns what they have reported.
    fn watch(&self, group: &ConsumerGroup, topic: &Topic, mark: HandoverMark) -> Arc<Evidence> {
        let now = Instant::now();
        let key = SubscriptionKey { group: group.clone(), topic: topic.clone() };
        let mut watches = self.watches();
        let watch = watches.entry(key).or_insert_with(|| Watch::new(mark, now));
        if !watch.is_for(mark) {
            *watch = Watch::new(mark, now);
        }
        watch.last_request = now;
        Arc::clone(&watch.evidence)
    }
}
