//! The plan for a PRIORITY topic against a model that sorts every available message.

use std::cmp::Reverse;

use commitlog::position::LogOffset;
use proptest::prelude::*;
use proto::{QueueId, QueueOffset, Timestamp};

use super::unordered::{Entry, HIGHEST_FIRST, Overdue, PickRequest, Queues, plan};
use crate::operations::delivery::pop::filter_state::FilterState;
use crate::operations::delivery::pop::reservations::ReservedOffsets;
use crate::replica::Error;

/// For each priority, how many retries are due and how many messages are new. The retries have the
/// first offsets.
struct Topic(Vec<(u64, u64)>);

impl Topic {
    fn queues(&self) -> impl DoubleEndedIterator<Item = (QueueId, (u64, u64))> {
        self.0.iter().enumerate().map(|(id, counts)| (QueueId(u32::try_from(id).unwrap()), *counts))
    }
}

fn entry(offset: u64) -> Entry {
    Entry {
        offset: QueueOffset(offset),
        position: LogOffset(0),
        len: 1,
        tag_hash: 0,
        stamp: Timestamp(0),
    }
}

impl Queues for Topic {
    fn backlogged(&self, _: QueueId) -> Box<dyn Iterator<Item = QueueId> + '_> {
        Box::new(self.queues().rev().filter(|(_, (_, fresh))| *fresh > 0).map(|(queue, _)| queue))
    }

    fn next(&self, queue: QueueId) -> QueueOffset {
        QueueOffset(self.0[queue.0 as usize].0)
    }

    fn entries(&self, queue: QueueId, from: QueueOffset, most: usize) -> Result<Vec<Entry>, Error> {
        let (retries, fresh) = self.0[queue.0 as usize];
        Ok((from.0..retries + fresh).take(most).map(entry).collect())
    }

    fn overdue(&self, _: Timestamp, most: usize, _: bool) -> Result<Vec<Overdue>, Error> {
        let all = self.queues().rev().flat_map(|(queue, (retries, _))| {
            (0..retries).map(move |offset| Overdue { queue, entry: entry(offset), delivery: 1 })
        });
        Ok(all.take(most).collect())
    }
}

proptest! {
    #[test]
    fn the_highest_priorities_are_taken_and_retries_keep_theirs(
        counts in prop::collection::vec((0..4_u64, 0..4_u64), 1..6),
        batch in 1..12_usize,
    ) {
        let topic = Topic(counts);
        let pick_request = PickRequest { first: HIGHEST_FIRST, messages: batch, one_per_block: false, bytes: 1000, filter_state: FilterState::All, now: Timestamp(0) };
        let mut taken = Vec::new();
        for pick in plan(&topic, &ReservedOffsets::default(), &pick_request).unwrap().take_picks() {
            let offsets = pick.again.iter().map(|again| again.offset).chain(pick.fresh);
            taken.extend(offsets.map(|offset| (Reverse(pick.queue), offset.0)));
        }
        taken.sort_unstable();
        let all = topic.queues().rev().flat_map(|(queue, (retries, fresh))| {
            (0..retries + fresh).map(move |offset| (Reverse(queue), offset))
        });
        prop_assert_eq!(taken, all.take(batch).collect::<Vec<_>>());
    }
}
