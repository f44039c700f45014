//! The deliveries that consumer groups have lately acknowledged. They tell a message that waits its
//! turn in a consumer's cache from one that is stuck.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Names;
use crate::replica::SubscriptionKey;

/// How long an acknowledgement is remembered.
pub(crate) const ACK_MEMORY: Duration = Duration::from_secs(30);
/// Acknowledgements within this time share a record.
const RESOLUTION: Duration = Duration::from_secs(1);
/// Subscriptions that are remembered. Beyond it all are forgotten, and learned again.
const MAX_SUBSCRIPTIONS: usize = 65_536;

/// For each subscription, the lowest delivery id of each second.
#[derive(Debug, Default)]
pub(crate) struct RecentAcks(Mutex<HashMap<SubscriptionKey, VecDeque<(Instant, u64)>>>);

impl RecentAcks {
    pub(crate) fn note(&self, subscription: &SubscriptionKey, delivery: u64, now: Instant) {
        let mut all = self.0.lock();
        let Some(recent) = all.get_mut(subscription) else {
            if all.len() >= MAX_SUBSCRIPTIONS {
                all.clear();
            }
            all.insert(subscription.clone(), VecDeque::from([(now, delivery)]));
            return;
        };

        match recent.back_mut() {
            Some((time, lowest)) if now < *time + RESOLUTION => *lowest = delivery.min(*lowest),
            Some(_) | None => {
                recent.retain(|(time, _)| now < *time + ACK_MEMORY);
                recent.push_back((now, delivery));
            }
        }
    }

    /// The id of the earliest delivery that was acknowledged within [`ACK_MEMORY`].
    pub(crate) fn earliest(&self, subscription: &SubscriptionKey, now: Instant) -> Option<u64> {
        let all = self.0.lock();
        let recent = all.get(subscription)?.iter().filter(|(time, _)| now < *time + ACK_MEMORY);
        recent.map(|(_, delivery)| *delivery).min()
    }

    pub(super) fn retain(&self, names: &Names) {
        self.0.lock().retain(|key, _| names.has_both(&key.group, &key.topic));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledgement_counts_for_thirty_seconds() {
        let key = SubscriptionKey { group: "g".parse().unwrap(), topic: "t".parse().unwrap() };
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let acks = RecentAcks::default();
        for (delivery, second) in [(7, 0), (5, 0), (9, 20)] {
            acks.note(&key, delivery, at(second));
        }

        assert_eq!(
            [29, 30, 50].map(|second| acks.earliest(&key, at(second))),
            [Some(5), Some(9), None]
        );
    }
}
