//! A naive model of FIFO delivery and dead letters: every query scans all in-flight messages.

use std::collections::BTreeMap;

use broker_state::machine::{
    DeadLetter, FifoPick, FifoRedelivery, Granted, Outcome, PopFifo, QueueEntry, Redrive,
    Rejection, TopicConfig,
};
use proto::{QueueId, QueueOffset, Timestamp, Topic, v2};

use crate::model::{ApplyContext, Held, Model, ProgressKey, TopicModel};

/// Where a dead letter came from.
pub(crate) type Origins = BTreeMap<(Topic, u64), (Topic, QueueId)>;

impl Model {
    pub(crate) fn pop_fifo(&mut self, at: ApplyContext, c: &PopFifo) -> Result<Outcome, Rejection> {
        let fresh = |pick: &FifoPick| pick.fresh.iter().map(|fresh| fresh.offset).collect();
        let picks = c.picks.iter().map(|pick| (pick.queue, pick.from..pick.to, fresh(pick)));
        self.check_picks(&c.topic, picks)?;
        self.touch_group(&c.group, at.delivery);
        if self.administration.disabled.contains(&c.group) {
            return Err(Rejection::GroupDisabled);
        }
        if !self.groups[&c.group].fifo {
            return Ok(Outcome::Popped { granted: vec![] });
        }
        let mut granted = self.replay(at, c);
        if granted.is_empty() {
            for pick in &c.picks {
                self.pick_in_order(at, c, pick, &mut granted);
            }
        }
        self.check_holders(at, c);
        Ok(Outcome::Popped { granted })
    }

    /// Checks the FIFO invariant: at most one client holds messages of a block at a time.
    fn check_holders(&self, at: ApplyContext, c: &PopFifo) {
        let mut holders = BTreeMap::new();
        for (((group, topic, queue), offset), held) in &self.held {
            let Some(block) = held.block else { continue };
            let place = (group.clone(), topic.clone(), *queue);
            if self.left_renewable.contains(&(place, *offset, held.delivery)) {
                continue;
            }
            if (group, topic) == (&c.group, &c.topic) && at.stamp < held.due {
                let holder = holders.entry((queue, block)).or_insert(&held.client);
                assert_eq!(*holder, &held.client, "{offset} of {queue:?}, block {block}");
            }
        }
    }

    fn replay(&mut self, at: ApplyContext, c: &PopFifo) -> Vec<Granted> {
        let Some(attempt) = c.attempt_id else { return vec![] };
        let mut granted = vec![];
        let topics = self.topics.clone();
        let is_its = |held: &Held| held.client == c.client && held.attempt_id == Some(attempt);
        let before = self.held.clone();
        for ((place, offset), held) in &mut self.held {
            let (group, topic, queue) = place;
            if (&c.group, &c.topic) != (group, topic) || !is_its(held) {
                continue;
            }
            // Other clients may have received its predecessors since this delivery expired.
            let mut ahead = before
                .iter()
                .filter(|((other, o), h)| (other, h.block) == (place, held.block) && o < offset);
            if !ahead.all(|(_, held)| is_its(held)) {
                continue;
            }
            held.due = at.stamp + c.invisible_ms;
            held.since = at.stamp.max(held.since + 1);
            held.auto_renew = c.auto_renew;
            let entry = topics[topic].queues[queue.0 as usize][usize::try_from(*offset).unwrap()];
            let grant = grant(*queue, &entry, held, held.attempt);
            granted.push(Granted { repeated: true, ..grant });
        }
        granted
    }

    fn pick_in_order(
        &mut self,
        at: ApplyContext,
        c: &PopFifo,
        pick: &FifoPick,
        granted: &mut Vec<Granted>,
    ) {
        let place = (c.group.clone(), c.topic.clone(), pick.queue);
        let mut taken = BTreeMap::new();
        for again in &pick.again {
            let key = (place.clone(), again.offset.0);
            let Some(attempts) = self.may_repeat(at, &place, again, &taken) else { continue };
            let behind = taken.insert(again.block, again.offset.0).is_some();
            if !behind {
                self.end_renewals(&place, again.block);
            }
            if !behind && self.groups[&c.group].max_attempts.max(1) <= attempts {
                self.move_to_dlq(at, &place, again.offset.0);
                continue;
            }
            let attempt = if behind { attempts.max(1) } else { attempts + 1 };
            let held = holder(at, c, again.block, attempt);
            let entry = self.entry(&place, again.offset.0);
            granted.push(grant(pick.queue, &entry, &held, attempts));
            self.held.insert(key, held);
        }
        let next = self.next_of(&place);
        let len = self.topics[&c.topic].queues[pick.queue.0 as usize].len() as u64;
        let end = pick.to.0.min(len);
        if next < pick.from.0 || end <= next {
            return;
        }
        self.next.insert(place.clone(), end);
        self.subscribed.insert((c.group.clone(), c.topic.clone()));
        for fresh in pick.fresh.iter().filter(|f| next <= f.offset.0 && f.offset.0 < end) {
            let block = self.block(&place, fresh.block);
            let behind_all = taken.get(&fresh.block).is_some_and(|l| block.iter().all(|o| o <= l));
            let key = (place.clone(), fresh.offset.0);
            if fresh.deliver && (block.is_empty() || behind_all) {
                taken.insert(fresh.block, fresh.offset.0);
                let held = holder(at, c, fresh.block, 1);
                granted.push(grant(pick.queue, &self.entry(&place, fresh.offset.0), &held, 0));
                self.held.insert(key, held);
            } else {
                let waits = Held {
                    due: 0,
                    auto_renew: false,
                    attempt_id: None,
                    ..holder(at, c, fresh.block, 0)
                };
                let last = block.last().map(|last| &self.held[&(place.clone(), *last)]);
                let shared =
                    last.filter(|last| self.has_latest_level && last.attempt == 0).cloned();
                self.held.insert(key, shared.unwrap_or(waits));
            }
        }
    }

    fn end_renewals(&mut self, place: &ProgressKey, block: u64) {
        for offset in self.block(place, block) {
            let held = self.held.get_mut(&(place.clone(), offset)).unwrap();
            if self.has_latest_level {
                held.auto_renew = false;
            } else if held.auto_renew {
                self.left_renewable.insert((place.clone(), offset, held.delivery));
            }
        }
    }

    /// The message's attempt count, if it is next to be redelivered.
    fn may_repeat(
        &self,
        at: ApplyContext,
        place: &ProgressKey,
        again: &FifoRedelivery,
        taken: &BTreeMap<u64, u64>,
    ) -> Option<u32> {
        let held = self.held.get(&(place.clone(), again.offset.0))?;
        if held.delivery != again.delivery || at.stamp < held.due {
            return None;
        }
        if held.block.is_some_and(|block| block != again.block) {
            return None;
        }
        let last = taken.get(&again.block);
        if last.is_some_and(|last| again.offset.0 <= *last) {
            return None;
        }
        let block = self.block(place, again.block);
        if block.is_empty() {
            return Some(held.attempt);
        }
        let lasts = |offset: &u64| at.stamp < self.held[&(place.clone(), *offset)].due;
        if last.is_none() && block.iter().any(lasts) {
            return None;
        }
        let next = block.iter().copied().find(|offset| last.is_none_or(|last| offset > last));
        let turn = match held.block {
            Some(_) => next == Some(again.offset.0),
            None => next.is_none_or(|next| again.offset.0 < next),
        };
        turn.then_some(held.attempt)
    }

    /// The in-flight and waiting offsets of one block, ascending.
    pub(crate) fn block(&self, place: &ProgressKey, block: u64) -> Vec<u64> {
        let all = self.held_in(place).filter(|(_, held)| held.block == Some(block));
        all.map(|(offset, _)| offset).collect()
    }

    /// The redelivery time of each unordered in-flight message of a queue, and of each block's
    /// first message.
    pub(crate) fn dues(&self, place: &ProgressKey) -> Vec<(u64, u64)> {
        let all = self.held_in(place);
        all.filter_map(|(offset, held)| match held.block {
            None => Some((held.due, offset)),
            Some(block) => {
                let block = self.block(place, block);
                let ends = block.iter().map(|o| self.held[&(place.clone(), *o)].due);
                (block[0] == offset).then(|| (ends.max().unwrap(), offset))
            }
        })
        .collect()
    }

    fn entry(&self, place: &ProgressKey, offset: u64) -> QueueEntry {
        self.topics[&place.1].queues[place.2.0 as usize][usize::try_from(offset).unwrap()]
    }

    pub(crate) fn dead_letter(
        &mut self,
        at: ApplyContext,
        c: &DeadLetter,
    ) -> Result<Outcome, Rejection> {
        self.known(&c.group, &c.topic)?;
        let place = (c.group.clone(), c.topic.clone(), c.handle.queue);
        let key = (place.clone(), c.handle.offset.0);
        let known = self.oldest_delivery(&place) <= c.handle.delivery;
        if known && !self.held.contains_key(&key) && c.handle.offset.0 < self.next_of(&place) {
            return Ok(Outcome::DeadLettered);
        }
        if !self.valid(at, &place, &c.handle) {
            return Err(Rejection::InvalidHandle);
        }
        self.move_to_dlq(at, &place, c.handle.offset.0);
        Ok(Outcome::DeadLettered)
    }

    pub(crate) fn move_to_dlq(&mut self, at: ApplyContext, place: &ProgressKey, offset: u64) {
        self.held.remove(&(place.clone(), offset));
        let entry = self.entry(place, offset);
        let name = self.dead_letter_topic(at, &place.0, &place.1);
        let dlq = self.topics.get_mut(&name).unwrap();
        let at_end = dlq.queues[0].len() as u64;
        self.origins.insert((name.clone(), at_end), (place.1.clone(), place.2));
        let offset = QueueOffset(at_end);
        let visible = Timestamp(at.stamp);
        dlq.queues[0].push(QueueEntry { offset, visible, ..entry });
        self.copy_retry(&(place.1.clone(), place.2, entry.offset), (name, QueueId(0), offset));
    }

    /// The group's dead-letter topic, created if needed.
    pub(crate) fn dead_letter_topic(
        &mut self,
        at: ApplyContext,
        group: &proto::ConsumerGroup,
        origin: &Topic,
    ) -> Topic {
        let name: Topic = format!("%DLQ%{group}").parse().unwrap();
        let placement = self.topics[origin].config.placement.clone();
        let placement: Vec<_> = placement.into_iter().map(|(name, _)| (name, 1)).collect();
        if !self.topics.contains_key(&name) {
            self.administration.topics_born.insert(name.clone(), at.delivery);
        }
        self.topics.entry(name.clone()).or_insert_with(|| TopicModel {
            readable: 1,
            config: TopicConfig {
                queues: 1,
                permission: v2::Permission::Read,
                accepts: vec![v2::MessageType::Normal],
                version: placement.len() as u64,
                placement,
            },
            queues: vec![vec![]],
        });
        name
    }

    pub(crate) fn redrive(&mut self, at: ApplyContext, c: &Redrive) -> Result<Outcome, Rejection> {
        let topic = self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        let queues = topic.readable;
        if c.queue.0 >= queues {
            return Err(Rejection::QueueNotFound { queues });
        }
        let next = *self.redriven.entry((c.topic.clone(), c.queue)).or_default();
        if next != c.from.0 {
            return Err(Rejection::StaleRedrive { next: QueueOffset(next) });
        }
        let dead = topic.queues[c.queue.0 as usize].clone();
        let mut count = 0;
        let first = next.max(self.min_of(&c.topic, c.queue));
        let end = (first + u64::from(c.count)).min(dead.len() as u64).max(next);
        for entry in dead.iter().skip(usize::try_from(first).unwrap()).take(c.count as usize) {
            let origin = self.origins.get(&(c.topic.clone(), entry.offset.0));
            let Some((name, queue)) = origin.filter(|_| c.queue.0 == 0).cloned() else { continue };
            let topic = self.topics.get_mut(&name).unwrap();
            let id = QueueId(queue.0 % topic.config.queues.max(1));
            let queue = &mut topic.queues[id.0 as usize];
            let offset = QueueOffset(queue.len() as u64);
            let visible = Timestamp(at.stamp);
            queue.push(QueueEntry { offset, visible, ..*entry });
            self.copy_retry(&(c.topic.clone(), c.queue, entry.offset), (name, id, offset));
            count += 1;
        }
        self.redriven.insert((c.topic.clone(), c.queue), end);
        Ok(Outcome::Redriven { count, next: QueueOffset(end) })
    }
}

fn holder(at: ApplyContext, c: &PopFifo, block: u64, attempt: u32) -> Held {
    Held {
        due: at.stamp + c.invisible_ms,
        since: at.stamp,
        delivery: at.delivery,
        attempt,
        client: c.client.clone(),
        auto_renew: c.auto_renew,
        block: Some(block),
        attempt_id: c.attempt_id,
    }
}

fn grant(queue: QueueId, entry: &QueueEntry, held: &Held, before: u32) -> Granted {
    Granted {
        queue,
        offset: entry.offset,
        position: entry.position,
        len: entry.len,
        attempt: held.attempt,
        before,
        repeated: false,
        since: Timestamp(held.since),
        delivery: held.delivery,
        due: Timestamp(held.due),
    }
}
