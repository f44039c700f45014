//! Finds what keeps messages from a consumer group on this broker group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use proto::admin::{Diagnosis, Obstacle, obstacle::Kind};
use proto::clock::millis;
use proto::lite::is_lite;
use proto::v2::Permission;
use proto::{ClientId, ConsumerGroup, Queue, QueueOffset, Topic, remoting};

use super::Broker;
use crate::machine::Backlog;
use crate::monitoring::guards::Guard;
use crate::operations::clients::acks::ACK_MEMORY;
use crate::replica::incidents::Cause;
use crate::replica::{Error, SubscriptionKey};
use crate::tier::TierError;

/// A message is stuck once a consumer has had it for this long, and no message that was delivered
/// with it or before it was acknowledged in that time.
const STUCK_AFTER: Duration = ACK_MEMORY;
/// Maximum in-flight records that are examined in one topic.
const MAX_DELIVERIES: usize = 2000;
/// Maximum obstacles of one kind.
const MAX_PER_KIND: usize = 16;

/// One consumer group under examination.
struct Examination<'a> {
    broker: &'a Broker,
    group: &'a ConsumerGroup,
    members: BTreeSet<ClientId>,
}

impl Broker {
    /// Examines all topics of the consumer group, or `only` one.
    pub(crate) fn diagnose(
        &self,
        group: &ConsumerGroup,
        only: Option<&Topic>,
    ) -> Result<Diagnosis, Error> {
        let exam = Examination { broker: self, group, members: self.clients.member_ids(group) };
        let mut found = exam.incidents();
        if !self.view.is_enabled(group) {
            found.push(obstacle(Kind::Disabled, None));
        }
        found.extend(exam.rollouts());
        found.extend(exam.retries());

        let mut lagging = BTreeMap::<Topic, Vec<Backlog>>::new();
        for (topic, backlog) in self.view.backlog_counts(group)? {
            if backlog.lag() > 0 && only.is_none_or(|only| *only == topic) {
                lagging.entry(topic).or_default().push(backlog);
            }
        }
        for (topic, backlogs) in &lagging {
            found.extend(exam.in_topic(topic, backlogs));
        }

        let is_wanted =
            |topic: &str| topic.is_empty() || only.is_none_or(|only| only.as_str() == topic);
        found.retain(|obstacle| is_wanted(&obstacle.topic));
        found.sort_by_key(|obstacle| obstacle.kind);

        let mut diagnosis = Diagnosis::default();
        for of_kind in found.chunk_by(|first, second| first.kind == second.kind) {
            diagnosis.obstacles.extend(of_kind.iter().take(MAX_PER_KIND).cloned());
        }
        Ok(diagnosis)
    }
}

impl Examination<'_> {
    /// The requests that were lately refused or sent back.
    fn incidents(&self) -> Vec<Obstacle> {
        let causes = [
            (Cause::MissingPermission, Kind::MissingPermission),
            (Cause::Quota, Kind::Quota),
            (Cause::Guard(Guard::ReusedOffsets), Kind::SentBack),
        ];

        let mut found = Vec::new();
        for (cause, kind) in causes {
            for (incident, reason) in self.broker.replica.incidents.current(self.group, cause) {
                let mut obstacle = obstacle(kind, incident.topic.as_ref());
                obstacle.client = incident.client;
                obstacle.detail = reason;
                found.push(obstacle);
            }
        }
        found
    }

    fn rollouts(&self) -> Vec<Obstacle> {
        let mut found = Vec::new();
        for status in self.broker.rollouts.statuses(self.group) {
            // An ordered consumer group's whole lag counts as waiting, even while it advances.
            let waits =
                if status.ordered { status.blocked_ms.is_some() } else { status.waiting > 0 };
            if waits {
                let mut obstacle = obstacle(Kind::Rollout, None);
                obstacle.topic = status.topic;
                obstacle.messages = status.waiting;
                obstacle.duration_ms = status.blocked_ms;
                found.push(obstacle);
            }
        }
        found
    }

    /// A classic consumer commits a message that it has sent back, so the lag does not show it.
    fn retries(&self) -> Option<Obstacle> {
        let topic = remoting::retry_topic(self.group);
        let messages = self.broker.view.timers_pending_of(&topic);

        (messages > 0).then(|| Obstacle { messages, ..obstacle(Kind::Retrying, None) })
    }

    /// `backlogs` are those of the queues with unconsumed messages.
    fn in_topic(&self, topic: &Topic, backlogs: &[Backlog]) -> Vec<Obstacle> {
        let Broker { view, clients, .. } = self.broker;
        let permission = view.topic(topic).map(|config| config.permission);
        if !matches!(permission, None | Some(Permission::Read | Permission::ReadWrite)) {
            return vec![obstacle(Kind::TopicNotReadable, Some(topic))];
        }

        // Members read their retries and lite topics without naming them.
        let is_implied = *topic == remoting::retry_topic(self.group)
            || view.read(|state| state.bound_topic(self.group) == Some(topic));
        let has_reader =
            clients.may_read(self.group, topic) || (is_implied && !self.members.is_empty());
        if !has_reader {
            let mut obstacle = obstacle(Kind::NoMember, Some(topic));
            obstacle.messages = backlogs.iter().map(Backlog::lag).sum();
            return vec![obstacle];
        }

        let key = SubscriptionKey { group: self.group.clone(), topic: topic.clone() };
        let earliest_acked = clients.activity.acks.earliest(&key, Instant::now());

        let mut found = Vec::from_iter(self.handover(&key));
        found.extend(self.stuck_deliveries(topic, backlogs, earliest_acked));
        for backlog in backlogs.iter().filter(|backlog| !is_lite(backlog.progress.queue)) {
            let queue = Queue { topic: topic.clone(), id: backlog.progress.queue };
            found.extend(self.unreadable_object(&queue, backlog));
            found.extend(self.lock(&queue).or_else(|| self.uncommitted_pull(&queue, backlog)));
            if backlog.at_limit && earliest_acked.is_none() {
                found.push(in_queue(Kind::InFlightLimit, &queue));
            }
        }
        found
    }

    fn handover(&self, key: &SubscriptionKey) -> Option<Obstacle> {
        let hold = self.broker.handover.hold(key)?;

        let mut obstacle = obstacle(Kind::Handover, Some(&key.topic));
        obstacle.messages = hold.awaited;
        obstacle.duration_ms = Some(millis(hold.stalled_for));
        obstacle.detail = hold.silent_names();
        Some(obstacle)
    }

    /// The first delivery of each queue that is overdue, or is a retry.
    fn stuck_deliveries(
        &self,
        topic: &Topic,
        backlogs: &[Backlog],
        earliest_acked: Option<u64>,
    ) -> Vec<Obstacle> {
        let view = &self.broker.view;
        let now = view.now();

        let mut found = BTreeMap::new();
        for held in view.in_flight(self.group, Some(topic), MAX_DELIVERIES).unwrap_or_default() {
            let attempt = held.delivery.attempt;
            let age = now.since(held.delivery.since);
            let waits_its_turn = earliest_acked.is_some_and(|acked| acked <= held.delivery.id);
            if attempt == 0 || (attempt == 1 && (age < STUCK_AFTER || waits_its_turn)) {
                continue;
            }

            let queue = Queue { topic: held.topic, id: held.queue };
            let mut obstacle = in_queue(Kind::StuckMessage, &queue);
            obstacle.offset = Some(held.offset.0);
            obstacle.client = held.client.to_string();
            obstacle.duration_ms = Some(millis(age));
            obstacle.attempts = attempt;
            let backlog = backlogs.iter().find(|backlog| backlog.progress.queue == held.queue);
            obstacle.messages = backlog.map_or(0, |backlog| backlog.progress.waiting.into());
            found.entry(held.queue).or_insert(obstacle);
        }
        found.into_values().collect()
    }

    /// A consumer that pulls has nothing in flight: only its committed offset stalls.
    fn uncommitted_pull(&self, queue: &Queue, backlog: &Backlog) -> Option<Obstacle> {
        let Broker { offsets, clients, .. } = self.broker;
        let committed = backlog.progress.committed;
        let age = offsets.pulled.uncommitted_for(self.group, queue, committed)?;
        if age < STUCK_AFTER {
            return None;
        }

        let puller = clients.activity.last_puller(self.group, queue);
        let mut obstacle = in_queue(Kind::StuckMessage, queue);
        obstacle.offset = Some(committed.0);
        obstacle.client = puller.map(|client| client.to_string()).unwrap_or_default();
        obstacle.duration_ms = Some(millis(age));
        Some(obstacle)
    }

    fn lock(&self, queue: &Queue) -> Option<Obstacle> {
        let Broker { view, clients, .. } = self.broker;
        let now = view.now();
        let holder = view.read(|state| state.lock_holder_at(self.group, queue, now).cloned());

        let (kind, client) = match holder {
            Some(holder) if self.members.contains(&holder) => return None,
            Some(holder) => (Kind::LockHolderGone, holder),
            None => {
                let last = clients.activity.last_locker(self.group, queue);
                (Kind::LockLapsed, last.filter(|client| self.members.contains(client))?)
            }
        };

        let mut obstacle = in_queue(kind, queue);
        obstacle.client = client.to_string();
        Some(obstacle)
    }

    fn unreadable_object(&self, queue: &Queue, backlog: &Backlog) -> Option<Obstacle> {
        let Broker { view, offsets, .. } = self.broker;
        let progress = backlog.progress;
        let next = progress.next.max(offsets.pulled.next(self.group, queue).unwrap_or_default());
        let needed = progress.committed.max(progress.min)..=next;
        let is_offloaded =
            |offset| view.read(|state| state.offloaded(&queue.topic, queue.id, offset).is_some());

        let mut problems = Vec::new();
        if let Some(tier) = &view.tier {
            for (_, damage) in tier.damaged() {
                if damage.topic != queue.topic.as_str() || damage.skipped {
                    continue;
                }
                for range in damage.ranges.iter().filter(|range| range.queue_id == queue.id.0) {
                    let first = QueueOffset(range.first_offset).max(*needed.start());
                    if first.0 <= range.last_offset && needed.contains(&first) {
                        problems.push((first, damage.problem.clone()));
                    }
                }
            }
            problems.push((next, tier.metrics.problem()));
        } else {
            problems.push((next, TierError::not_configured().to_string()));
        }

        let (offset, problem) = problems
            .into_iter()
            .find(|(offset, problem)| !problem.is_empty() && is_offloaded(*offset))?;
        let mut obstacle = in_queue(Kind::UnreadableObject, queue);
        obstacle.offset = Some(offset.0);
        obstacle.detail = problem;
        Some(obstacle)
    }
}

fn obstacle(kind: Kind, topic: Option<&Topic>) -> Obstacle {
    Obstacle {
        kind: kind.into(),
        topic: topic.map(ToString::to_string).unwrap_or_default(),
        ..Default::default()
    }
}

fn in_queue(kind: Kind, queue: &Queue) -> Obstacle {
    let mut obstacle = obstacle(kind, Some(&queue.topic));
    obstacle.queue_id = Some(queue.id.0);
    obstacle
}
