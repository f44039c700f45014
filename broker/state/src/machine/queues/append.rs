//! Applies `Append`: adds messages to a queue, deduplicating retried sends.

use std::num::NonZeroU32;

use commitlog::{Bug, position::LogOffset};
use proto::{QueueId, QueueOffset};

use super::Queues;
use super::commands::{Append, NewMessage};
use super::dedupe::{DELAYED, HALF};
use super::keys::consume_queue::{Checksum, Entry};
use super::keys::dedupe::DedupEntry;
use super::keys::key_log::KeyIndexEntry;
use crate::machine::base::{
    AppendResult, ApplyContext, Core, DigestHasher, Effect, Outcome, level,
};
use crate::machine::catalog::Catalog;
use crate::store::{self, TopicId};

impl Queues {
    pub(crate) fn append(
        &mut self,
        core: &mut Core,
        catalog: &mut Catalog,
        at: ApplyContext,
        c: &Append,
    ) -> Result<Outcome, store::Error> {
        match catalog.writable(core, &c.topic, c.queue) {
            Ok((topic, head)) => self.append_to(core, catalog, at, topic, head, c),
            Err(rejection) => Ok(Outcome::Rejected(rejection)),
        }
    }

    /// Appends to a writable queue whose end offset is `head`.
    pub(crate) fn append_to(
        &mut self,
        core: &mut Core,
        catalog: &mut Catalog,
        at: ApplyContext,
        topic: TopicId,
        head: QueueOffset,
        c: &Append,
    ) -> Result<Outcome, store::Error> {
        // The messages are the last bytes of the command. A repeat takes up its place there too.
        let total_bytes: u64 = c.messages.iter().map(|message| message.bytes.len() as u64).sum();
        let first_position = LogOffset(at.end.0 - total_bytes);

        let mut position = first_position;
        let mut messages = Vec::with_capacity(c.messages.len());
        let mut new_count = 0;
        let mut new_bytes = 0;
        for message in &c.messages {
            let len = message.bytes.len() as u64;
            let result = self.append_once(core, catalog, topic, c.queue, message, position)?;
            if !result.repeated {
                new_count += 1;
                new_bytes += len;
            }
            messages.push(result);
            position = position + len;
        }

        // No entry refers to a repeat, so only new messages keep the segment and wake consumers.
        if new_count > 0 {
            if c.topic.as_str() != proto::trace::TOPIC {
                core.count_sent(new_count);
            } else if !is_broker_trace(core, c) {
                core.count_served(new_count);
            }
            // All messages are in one frame, and therefore in one segment.
            self.retained.add(topic, first_position, new_count, new_bytes);
            self.grown.entry((topic, c.queue)).or_insert(head);
            let effect = Effect::Appended { topic: c.topic.clone(), queue: c.queue };
            core.effects.push(effect);
        }

        Ok(Outcome::Appended { stamp: at.stamp, messages })
    }

    /// Appends a message, unless an earlier attempt of the same send did.
    pub(crate) fn append_once(
        &mut self,
        core: &Core,
        catalog: &mut Catalog,
        topic: TopicId,
        queue: QueueId,
        message: &NewMessage,
        position: LogOffset,
    ) -> Result<AppendResult, store::Error> {
        // A retry gets the location of its first attempt, which may be in another queue. The record
        // of a half or delayed message has no such location, so it does not count.
        let earlier = self.dedupe.find(message.dedupe, topic, core.stamp)?;
        if let Some((first_queue, first_offset)) = earlier
            && ![HALF, DELAYED].contains(&first_queue)
        {
            let end = catalog.topics.get(topic).head(first_queue).map(|head| head.max);
            let offset = end.filter(|_| Bug::B30.is_injected()).unwrap_or(first_offset);
            return Ok(AppendResult { queue: first_queue, offset, repeated: true });
        }

        let len = u32::try_from(message.bytes.len()).expect("a message is below 4 GiB");
        let entry = Entry { position, len, tag_hash: message.tag_hash, visible: core.stamp };
        let checksum = message.checksum_if(core.level >= level::MESSAGE_CHECKSUMS);
        let offset = self.enqueue(catalog, topic, queue, entry, checksum);
        for hash in &message.key_hashes {
            self.keys.add(KeyIndexEntry { topic, hash: *hash, queue, offset });
        }

        // The send is remembered at once, so a retry in the same command is found too.
        if let Some(id) = message.dedupe {
            self.dedupe.remember(DedupEntry { id, topic, queue, offset }, core.stamp)?;
        }

        Ok(AppendResult { queue, offset, repeated: false })
    }

    /// Adds an entry at the end of a queue.
    pub(crate) fn enqueue(
        &mut self,
        catalog: &mut Catalog,
        topic: TopicId,
        queue: QueueId,
        entry: Entry,
        checksum: Checksum,
    ) -> QueueOffset {
        let known = catalog.topics.get_mut(topic);
        if let Some(lite) = known.lite_mut(queue) {
            lite.first = if lite.messages() == 0 { entry.visible } else { lite.first };
            lite.last = entry.visible;
        }
        let head = known.head_mut(queue).expect("the queue was checked");
        let offset = head.max;
        head.max = offset.next();
        let fold = DigestHasher(head.digest).word(entry.position.0).word(entry.len.into());
        head.digest = fold.word(entry.tag_hash).word(entry.visible.0).0;
        self.tails.push(topic, queue, (entry, checksum));
        offset
    }
}

impl NewMessage {
    pub(crate) fn checksum_if(&self, is_kept: bool) -> Checksum {
        is_kept.then(|| crc32fast::hash(&self.bytes)).and_then(NonZeroU32::new)
    }
}

/// A leader writes traces even while no client reaches it, so they must not show that its region has
/// served. Unlike the traces of clients, they have no send id.
fn is_broker_trace(core: &Core, append: &Append) -> bool {
    core.level >= level::TRACES && append.messages.iter().all(|message| message.dedupe.is_none())
}

#[cfg(test)]
mod tests {
    use proto::{Timestamp, v2};

    use super::*;
    use crate::machine::apply::script::{Script, config, message, put_topic, topic};
    use crate::machine::base::Rejection;
    use crate::machine::catalog::TopicConfig;

    fn placed(offset: u64) -> AppendResult {
        AppendResult { queue: QueueId(0), offset: QueueOffset(offset), repeated: false }
    }

    fn sent(id: u128, body: &'static str) -> NewMessage {
        NewMessage { dedupe: Some(id), ..message(body) }
    }

    fn placed_by(outcome: Outcome) -> Vec<(u32, u64, bool)> {
        match outcome {
            Outcome::Appended { messages, .. } => {
                messages.iter().map(|m| (m.queue.0, m.offset.0, m.repeated)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn offsets_are_dense_and_entries_say_where_the_bytes_are() {
        let mut script = Script::with_queues(2);
        let tagged = NewMessage { tag_hash: 77, ..message("second") };
        let outcome = script.at(50).appends(0, &[message("first"), tagged]);
        let messages = vec![placed(0), placed(1)];
        assert_eq!(outcome, Outcome::Appended { stamp: Timestamp(50), messages });
        let effect = Effect::Appended { topic: topic(), queue: QueueId(0) };
        assert_eq!(script.effects, [effect]);
        script.at(60).appends(0, &[message("third")]);

        // The command is the second entry: it starts at 1000 and ends with its messages.
        let header = 1 + (2 + 6) + 4 + 2 + 2 * 14;
        let entries = script.state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap();
        let facts = entries.iter().map(|e| (e.position.0, e.len, e.tag_hash, e.visible.0));
        let third = 2000 + header - 14;
        let expected =
            [(1000 + header, 5, 0, 50), (1000 + header + 5, 6, 77, 50), (third, 5, 0, 60)];
        assert_eq!(facts.collect::<Vec<_>>(), expected);
        assert_eq!(
            script.restarted().state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap(),
            entries
        );
    }

    #[test]
    fn what_cannot_be_appended_is_rejected() {
        let mut script = Script::new();
        let rejected = Outcome::Rejected;
        assert_eq!(script.appends(0, &[message("x")]), rejected(Rejection::TopicNotFound));
        let read_only = TopicConfig { permission: v2::Permission::Read, ..config(2, 1) };
        script.execute(put_topic("orders", read_only));
        assert_eq!(script.appends(0, &[message("x")]), rejected(Rejection::TopicNotWritable));
        script.execute(put_topic("orders", config(2, 2)));
        let no_queue = Rejection::QueueNotFound { queues: 2 };
        assert_eq!(script.appends(2, &[message("x")]), rejected(no_queue));
        assert_eq!(placed_by(script.appends(1, &[message("x")])), [(1, 0, false)]);
    }

    #[test]
    fn a_repeated_send_gets_the_first_answer_and_appends_nothing() {
        let mut script = Script::with_queues(2);
        assert_eq!(
            placed_by(script.appends(0, &[sent(1, "a"), sent(2, "b")])),
            [(0, 0, false), (0, 1, false)]
        );
        // A retry may target another queue, and may be batched differently.
        assert_eq!(placed_by(script.appends(1, &[sent(2, "b")])), [(0, 1, true)]);
        assert!(script.effects.is_empty());
        let again = script.appends(1, &[sent(1, "a"), sent(3, "c"), sent(3, "c")]);
        assert_eq!(placed_by(again), [(0, 0, true), (1, 0, false), (1, 0, true)]);

        let mut script = script.restarted();
        assert_eq!(placed_by(script.appends(0, &[sent(3, "c")])), [(1, 0, true)]);
        let ends =
            [0, 1].map(|q| script.state.topic(&topic()).unwrap().offsets(QueueId(q)).unwrap().end);
        assert_eq!(ends, [QueueOffset(2), QueueOffset(1)]);
    }

    #[test]
    fn a_send_is_new_again_after_the_window() {
        let mut script = Script::with_queues(1);
        script.at(1000).appends(0, &[sent(1, "a")]);
        assert_eq!(placed_by(script.at(600_999).appends(0, &[sent(1, "a")])), [(0, 0, true)]);
        assert_eq!(placed_by(script.at(601_000).appends(0, &[sent(1, "a")])), [(0, 1, false)]);
        assert_eq!(placed_by(script.at(601_001).appends(0, &[sent(1, "a")])), [(0, 1, true)]);
    }

    #[test]
    fn messages_are_found_by_key_and_by_time() {
        let mut script = Script::with_queues(1);
        for n in 0..300_u64 {
            let keyed = NewMessage { key_hashes: vec![n % 7, 1000 + n], ..message("m") };
            script.at(n / 3 * 10).appends(0, &[keyed]);
            if n % 100 == 50 {
                script = script.restarted();
            }
        }
        let state = &script.state;
        let found = state.find_by_key(&topic(), 1123, 10).unwrap();
        assert_eq!(found, [(QueueId(0), QueueOffset(123))]);
        assert_eq!(state.find_by_key(&topic(), 3, 1000).unwrap().len(), 43);
        assert_eq!(state.find_by_key(&topic(), 3, 5).unwrap().len(), 5);
        let offset_at = |time| state.offset_at(&topic(), QueueId(0), Timestamp(time)).unwrap();
        let expected = [(0, 0), (1, 3), (10, 3), (11, 6), (990, 297), (991, 300)];
        for (time, offset) in expected {
            assert_eq!(offset_at(time), Some(QueueOffset(offset)), "{time}");
        }
        assert_eq!(state.offset_at(&topic(), QueueId(1), Timestamp(0)).unwrap(), None);
    }
}
