//! The queue of each key, among all broker groups of a topic.

use std::ops::Range;

use super::ranges::NO_OWNER;
use crate::{
    QueueId,
    admin::{FormerQueues, KeyPlacement, KeyRanges, Placement},
};

/// The most writable queues of a topic whose keys are placed by ranges.
pub const MAX_QUEUES: u32 = 8192;
/// A placement that would have more ranges starts over, which moves most keys.
const MAX_RANGES: usize = 4 * MAX_QUEUES as usize;

/// The broker groups that have writable queues.
pub fn writable<'a>(hosts: impl IntoIterator<Item = (&'a str, u32)>) -> Vec<Placement> {
    let open = hosts.into_iter().filter(|(_, queues)| *queues > 0);
    open.map(|(name, queues)| Placement { broker_name: name.to_owned(), queues }).collect()
}

fn count(queues: &[Placement]) -> Option<u32> {
    let sum = queues.iter().try_fold(0_u32, |sum, host| sum.checked_add(host.queues));
    sum.filter(|count| (1..=MAX_QUEUES).contains(count))
}

impl KeyPlacement {
    /// The placement that a topic starts with. `None` for no queues, or over [`MAX_QUEUES`].
    pub fn initial(queues: Vec<Placement>) -> Option<Self> {
        let ranges = KeyRanges::by_remainder(count(&queues)?);
        Some(Self { version: 0, queues, ranges: Some(ranges), former: Vec::new() })
    }

    /// The placement on other queues that moves the fewest keys. `None` as for [`Self::initial`].
    pub fn changed(&self, queues: Vec<Placement>, version: u64) -> Option<Self> {
        let count = count(&queues)?;
        let mut next = Self { version, ..Self::initial(queues)? };
        let kept = self.ranges.as_ref()?.renumbered(|owner| {
            let Some((broker, queue)) = self.queue_of_owner(owner) else { return NO_OWNER };
            next.owners_at(broker).nth(queue.0 as usize).unwrap_or(NO_OWNER)
        });
        let ranges = kept.balanced(count);
        if ranges.starts.len() <= MAX_RANGES {
            next.ranges = Some(ranges);
        }
        Some(next)
    }

    /// The same queues in the same order, all on the broker group `to`.
    #[must_use]
    pub fn moved(&self, to: &str, version: u64) -> Self {
        // A producer may still have the route from before the last move.
        let mut former = self.former.clone();
        former.retain(|host| host.broker_name != to);
        let mut queues = 0;
        for host in &self.queues {
            former
                .push(FormerQueues { broker_name: host.broker_name.clone(), first_queue: queues });
            queues += host.queues;
        }
        let queues = vec![Placement { broker_name: to.to_owned(), queues }];
        Self { version, queues, ranges: self.ranges.clone(), former }
    }

    /// Whether every key has a queue.
    pub fn is_valid(&self) -> bool {
        let ranges = count(&self.queues).zip(self.ranges.as_ref());
        ranges.is_some_and(|(count, ranges)| ranges.is_complete(count.into()))
    }

    /// The broker group and the queue of a key.
    pub fn queue_of(&self, key: u64) -> Option<(&str, QueueId)> {
        self.queue_of_owner(self.ranges.as_ref()?.owner(key))
    }

    /// Where a queue went when the whole topic moved.
    pub fn successor(&self, broker: &str, queue: QueueId) -> Option<(&str, QueueId)> {
        let former = self.former.iter().find(|host| host.broker_name == broker)?;
        let host = self.queues.first()?;
        let id = former.first_queue.wrapping_add(queue.0).checked_rem(host.queues)?;
        Some((&host.broker_name, QueueId(id)))
    }

    /// The writable queues of a broker group.
    pub fn queues_at(&self, broker: &str) -> u32 {
        self.queues.iter().find(|host| host.broker_name == broker).map_or(0, |host| host.queues)
    }

    /// The keys of one broker group. Their owner is the id of their queue, plus 1.
    pub(super) fn keys_at(&self, broker: &str) -> KeyRanges {
        let own = self.owners_at(broker);
        let local = |owner| if own.contains(&owner) { owner - own.start + 1 } else { NO_OWNER };
        self.ranges.as_ref().map(|ranges| ranges.renumbered(local)).unwrap_or_default()
    }

    fn hosts(&self) -> impl Iterator<Item = (&str, Range<u32>)> {
        self.queues.iter().scan(1_u32, |next, host| {
            let first = *next;
            *next = first.saturating_add(host.queues);
            Some((host.broker_name.as_str(), first..*next))
        })
    }

    fn owners_at(&self, broker: &str) -> Range<u32> {
        self.hosts().find(|(name, _)| *name == broker).map(|(_, owners)| owners).unwrap_or_default()
    }

    fn queue_of_owner(&self, owner: u32) -> Option<(&str, QueueId)> {
        let (name, owners) = self.hosts().find(|(_, owners)| owners.contains(&owner))?;
        Some((name, QueueId(owner - owners.start)))
    }
}
