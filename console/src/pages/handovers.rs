//! The hand-overs that hold messages back from ordered consumer groups after a change of queues.

use std::collections::BTreeMap;

use minijinja::{Value, context};
use proto::{
    acl::Actions,
    admin::{HandoverBacklog, HeldQueue, ListHandoversRequest, ListHandoversResponse},
    users::Permission,
};

use crate::api::{Api, Coverage};

/// One queue, as one consumer group reads it.
pub(super) struct GroupQueue<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a str,
    pub(super) broker: &'a str,
    pub(super) queue_id: u32,
}

/// The hand-over of one consumer group in one topic.
#[derive(Default)]
struct Handover {
    held: Vec<HeldQueue>,
    /// The earlier messages that those queues wait for.
    backlogs: Vec<HandoverBacklog>,
}

pub(super) struct Handovers {
    /// By consumer group and topic.
    by_subscription: BTreeMap<(String, String), Handover>,
    /// The broker groups that refuse moved message groups and keys for now.
    unconfirmed: Vec<String>,
    coverage: Coverage,
}

impl Handovers {
    pub(super) async fn of_topic(api: &Api, topic: &str) -> Self {
        let request = ListHandoversRequest { topic: topic.to_owned(), ..Default::default() };

        let permission = Permission::topic(topic, Actions::GET);
        let (listed, coverage) = api.read_optional(&permission, request).await;
        Self::new(listed, coverage)
    }

    pub(super) async fn of_group(api: &Api, group: &str) -> Self {
        let request = ListHandoversRequest { group: group.to_owned(), ..Default::default() };

        let permission = Permission::group(group, Actions::GET);
        let (listed, coverage) = api.read_optional(&permission, request).await;
        Self::new(listed, coverage)
    }

    /// Each leader lists its held queues and its backlogs without knowing those of the others. A
    /// queue waits only for the backlogs of earlier placements, and for leaders that do not respond.
    fn new(listed: ListHandoversResponse, coverage: Coverage) -> Self {
        let mut by_subscription = BTreeMap::<(String, String), Handover>::new();
        for queue in listed.held {
            let subscription = (queue.group.clone(), queue.topic.clone());
            by_subscription.entry(subscription).or_default().held.push(queue);
        }

        for backlog in listed.backlogs {
            let subscription = (backlog.group.clone(), backlog.topic.clone());
            if let Some(handover) = by_subscription.get_mut(&subscription)
                && handover.held.iter().any(|queue| waits_for(queue, &backlog))
            {
                handover.backlogs.push(backlog);
            }
        }

        if coverage == Coverage::Complete {
            for Handover { held, backlogs } in by_subscription.values_mut() {
                held.retain(|queue| backlogs.iter().any(|backlog| waits_for(queue, backlog)));
            }
            by_subscription.retain(|_, handover| !handover.held.is_empty());
        }

        Self { by_subscription, unconfirmed: listed.unconfirmed, coverage }
    }

    fn find(&self, queue: &GroupQueue<'_>) -> Option<&Handover> {
        self.by_subscription.get(&(queue.group.to_owned(), queue.topic.to_owned()))
    }

    /// Whether the queue holds back the message groups that it has taken over.
    pub(super) fn holds(&self, queue: &GroupQueue<'_>) -> bool {
        let is_this_queue =
            |held: &HeldQueue| held.broker_name == queue.broker && held.queue_id == queue.queue_id;
        self.find(queue).is_some_and(|handover| handover.held.iter().any(is_this_queue))
    }

    /// The number of the queue's messages that held queues wait for.
    pub(super) fn awaited_in(&self, queue: &GroupQueue<'_>) -> u64 {
        let Some(handover) = self.find(queue) else { return 0 };

        let backlogs = handover.backlogs.iter().filter(|backlog| {
            backlog.broker_name == queue.broker && backlog.queue_id == queue.queue_id
        });
        backlogs.map(unfinished).sum()
    }

    pub(super) fn to_value(&self) -> Value {
        let waiting = self.by_subscription.iter().map(|((group, topic), handover)| {
            let awaited: u64 = handover.backlogs.iter().map(unfinished).sum();
            context! { group, topic, queues => handover.held.len(), awaited }
        });

        context! {
            waiting => waiting.collect::<Value>(),
            unconfirmed => self.unconfirmed.join(", "),
            coverage => self.coverage.name(),
        }
    }
}

/// Both are of the same consumer group and topic.
fn waits_for(queue: &HeldQueue, backlog: &HandoverBacklog) -> bool {
    backlog.placement_version < queue.placement_version
}

fn unfinished(backlog: &HandoverBacklog) -> u64 {
    backlog.undelivered + backlog.unacknowledged
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(queue_id: u32) -> GroupQueue<'static> {
        GroupQueue { group: "ledger", topic: "orders", broker: "broker-a", queue_id }
    }

    /// Queue 1 has taken over message groups with placement 5. Queue 0 has three unfinished messages
    /// of this consumer group and placement.
    fn listing(group: &str, placement_version: u64) -> ListHandoversResponse {
        let held = HeldQueue {
            group: "ledger".into(),
            topic: "orders".into(),
            broker_name: "broker-a".into(),
            queue_id: 1,
            placement_version: 5,
            ..Default::default()
        };

        let backlog = HandoverBacklog {
            group: group.into(),
            topic: "orders".into(),
            broker_name: "broker-a".into(),
            placement_version,
            undelivered: 2,
            unacknowledged: 1,
            ..Default::default()
        };

        let mut listed = ListHandoversResponse::default();
        listed.held.push(held);
        listed.backlogs.push(backlog);
        listed
    }

    #[test]
    fn a_queue_waits_only_for_earlier_messages_of_its_consumer_group() {
        let handovers = Handovers::new(listing("ledger", 4), Coverage::Complete);
        assert_eq!([0, 1].map(|id| handovers.holds(&queue(id))), [false, true]);
        assert_eq!([0, 1].map(|id| handovers.awaited_in(&queue(id))), [3, 0]);

        for unrelated in [listing("ledger", 5), listing("audit", 4)] {
            assert!(Handovers::new(unrelated, Coverage::Complete).by_subscription.is_empty());
        }
    }

    #[test]
    fn a_queue_also_waits_for_a_broker_group_that_does_not_respond() {
        let handovers = Handovers::new(listing("ledger", 5), Coverage::Partial);
        assert!(handovers.holds(&queue(1)));
        assert_eq!(handovers.awaited_in(&queue(0)), 0);
    }
}
