//! Applies `Relocate`: points references at relocated messages, so that their old segment can be
//! deleted. Clients cannot observe it.

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset};

use super::commands::{Reference, Relocate};
use crate::machine::base::{ApplyContext, Outcome};
use crate::machine::state::State;
use crate::machine::transactions;
use crate::store::{self, TopicId};

impl State {
    pub(crate) fn relocate(
        &mut self,
        at: ApplyContext,
        c: &Relocate,
    ) -> Result<Outcome, store::Error> {
        let bytes: u64 = c.messages.iter().map(|m| m.bytes.len() as u64).sum();
        let mut to = LogOffset(at.end.0 - bytes);
        let mut references = 0;
        let mut carried = 0;
        for message in &c.messages {
            let len = u32::try_from(message.bytes.len()).expect("a message is below 4 GiB");
            let mut moved = 0;
            for reference in &message.references {
                let of = self.move_reference(reference, message.from, len, to)?;
                if let Some(topic) = of {
                    self.queues.retained.release(topic, message.from, len.into());
                    self.queues.retained.add(topic, to, 1, len.into());
                    moved += 1;
                }
            }
            if moved > 0 {
                carried += u64::from(len);
                if self.queues.is_lost(message.from) {
                    self.queues.mark_lost(&mut self.core, to..to + u64::from(len));
                }
            }
            references += moved;
            to = to + u64::from(len);
        }
        self.queues.retained.carried(carried);
        Ok(Outcome::Carried { references, bytes: carried })
    }

    /// Moves a reference if it still has the message's old position and length, and returns its
    /// topic.
    fn move_reference(
        &mut self,
        reference: &Reference,
        from: LogOffset,
        len: u32,
        to: LogOffset,
    ) -> Result<Option<TopicId>, store::Error> {
        match reference {
            Reference::Entry { topic, queue, offset } => {
                let Some(topic) = self.catalog.topics.id(topic) else { return Ok(None) };
                self.move_entry(topic, *queue, *offset, from, len, to)
            }
            Reference::Timer(id) => {
                let of = self.timers.relocate(
                    &*self.core.kv,
                    &mut self.core.batch,
                    *id,
                    from,
                    len,
                    to,
                )?;
                // A timer can outlive its topic, and then no longer counts as a reference.
                Ok(of.filter(|topic| self.catalog.topics.find_id(*topic).is_some()))
            }
            Reference::Half(number) => {
                let half = self.transactions.get(*number);
                let here = half.is_some_and(|half| half.position == from && half.len == len);
                if !here {
                    return Ok(None);
                }
                let half = self.transactions.update(*number, |half| half.position = to);
                transactions::keys::half::put(&mut self.core.batch, *number, &half);
                Ok(Some(half.topic))
            }
        }
    }

    fn move_entry(
        &mut self,
        topic: TopicId,
        queue: QueueId,
        offset: QueueOffset,
        from: LogOffset,
        len: u32,
        to: LogOffset,
    ) -> Result<Option<TopicId>, store::Error> {
        let head = self.catalog.topics.get(topic).head(queue).copied();
        let is_local = self.catalog.topics.holds(topic, queue, offset);
        let Some(head) = head.filter(|head| is_local && offset < head.max) else {
            return Ok(None);
        };
        let entry = self.queues.entries_at(&self.catalog, topic, queue, &[offset])?[0];
        if entry.position != from || entry.len != len {
            return Ok(None);
        }
        self.queues.tails.relocate(topic, queue, head.max.0 - offset.0 - 1, to);
        self.queues.moved.insert((topic, queue, offset), to);
        Ok(Some(topic))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::Timestamp;

    use super::*;
    use crate::machine::apply::script::{Script, delayed, group, handle, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base;
    use crate::machine::base::level::{MESSAGE_CHECKSUMS, RaiseLevel};
    use crate::machine::catalog::DeleteTopic;
    use crate::machine::dead_letters::DeadLetter;
    use crate::machine::queues::{MessageRef, NewMessage, QueueEntry};
    use crate::machine::retention::commands::{Expire, RelocatedMessage};
    use crate::machine::transactions::Verdict;

    fn entry(offset: u64) -> Reference {
        Reference::Entry { topic: topic(), queue: QueueId(0), offset: QueueOffset(offset) }
    }

    fn carried(from: u64, references: Vec<Reference>, body: &'static str) -> RelocatedMessage {
        let bytes = Bytes::from_static(body.as_bytes());
        RelocatedMessage { from: LogOffset(from), references, bytes }
    }

    fn relocates(script: &mut Script, messages: Vec<RelocatedMessage>) -> (u32, u64) {
        match script.execute(Command::Relocate(Relocate { messages })) {
            Outcome::Carried { references, bytes } => (references, bytes),
            other => panic!("{other:?}"),
        }
    }

    fn entries(script: &Script) -> Vec<QueueEntry> {
        script.state.scan(&topic(), QueueId(0), QueueOffset(0), 99).unwrap()
    }

    #[test]
    fn entries_move_and_keep_everything_else() {
        let mut script = Script::with_queues(1);
        let keyed = NewMessage { key_hashes: vec![7], tag_hash: 3, ..message("hello") };
        script.at(5).appends(0, &[keyed, message("world")]);
        let before = entries(&script);
        assert_eq!(script.state.floor(), LogOffset(1000));
        let plan = vec![carried(before[0].position.0, vec![entry(0)], "hello")];
        assert_eq!(relocates(script.at(9), plan.clone()), (1, 5));
        assert_eq!(relocates(&mut script, plan), (0, 0), "it lies there no more");
        let after = entries(&script);
        assert_eq!(after[1], before[1]);
        assert_eq!(after[0].position.0 / 1000, 2);
        assert_eq!(after[0], QueueEntry { position: after[0].position, ..before[0] });
        assert_eq!(script.state.floor(), LogOffset(1000), "the other one is there");

        let mut script = script.restarted();
        assert_eq!(entries(&script), after);
        let plan = vec![carried(before[1].position.0, vec![entry(1)], "world")];
        assert_eq!(relocates(&mut script, plan), (1, 5));
        assert_eq!(script.state.floor(), LogOffset(2000));
        let found = script.state.find_by_key(&topic(), 7, 9).unwrap();
        assert_eq!(found, [(QueueId(0), QueueOffset(0))]);
        assert_eq!(script.restarted().state.retention_stats().carried_bytes, 10);
    }

    #[test]
    fn a_body_moves_once_for_all_that_refer_to_it() {
        let mut script = Script::with_messages(1);
        let held = script.pops_range(0..1);
        let dead = DeadLetter { group: group(), topic: topic(), handle: handle(&held[0]) };
        script.execute(Command::DeadLetter(dead));
        let from = entries(&script)[0].position;
        let dlq: proto::Topic = "%DLQ%audit".parse().unwrap();
        let dlq_entry =
            Reference::Entry { topic: dlq.clone(), queue: QueueId(0), offset: QueueOffset(0) };
        let plan = vec![carried(from.0, vec![entry(0), dlq_entry], "hello")];
        assert_eq!(relocates(&mut script, plan), (2, 5));
        let script = script.restarted();
        let dead = script.state.entry(&dlq, QueueId(0), QueueOffset(0)).unwrap().unwrap();
        assert_eq!(dead.position, entries(&script)[0].position);
        assert_ne!(dead.position, from);
        let expire = Expire { topic: topic(), queue: QueueId(0), to: QueueOffset(1) };
        let mut script = script;
        script.execute(Command::Expire(expire));
        assert_eq!(script.state.floor(), LogOffset(dead.position.0 / 1000 * 1000));
        script.execute(Command::Expire(Expire {
            topic: dlq,
            queue: QueueId(0),
            to: QueueOffset(1),
        }));
        assert!(script.state.floor() > dead.position, "nothing is left");
    }

    #[test]
    fn timers_and_half_messages_move_too() {
        let mut script = Script::with_queues(1);
        script.delays(&[delayed(500, message("later"))]);
        let number = script.appends_half(message("half"));
        let page =
            script.state.timer_page(&topic(), base::TimerId { due: Timestamp(0), number: 0 }, 9, 9);
        let timer = page.unwrap().timers[0];
        let half = script.state.transaction(number).unwrap().position;
        let plan = vec![
            carried(timer.position.0, vec![Reference::Timer(timer.timer)], "later"),
            carried(half.0, vec![Reference::Half(number)], "half"),
        ];
        assert_eq!(relocates(&mut script, plan), (2, 9));
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(script.state.floor(), LogOffset(3000));
        assert_eq!(script.at(500).fires(9), [500]);
        script.ends(number, Verdict::Commit);
        let places: Vec<_> =
            entries(&script).iter().map(|e| (e.position.0 / 1000, e.len)).collect();
        assert_eq!(places, [(3, 5), (3, 4)]);
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
        assert_eq!(script.restarted().state.retention_stats().segments, 0);
    }

    #[test]
    fn what_is_gone_is_not_carried() {
        let mut script = Script::with_messages(3);
        let at: Vec<_> = entries(&script).iter().map(|e| e.position.0).collect();
        let expire = Expire { topic: topic(), queue: QueueId(0), to: QueueOffset(1) };
        script.execute(Command::Expire(expire));
        let unknown = Reference::Entry {
            topic: "unknown".parse().unwrap(),
            queue: QueueId(0),
            offset: QueueOffset(2),
        };
        let no_queue =
            Reference::Entry { topic: topic(), queue: QueueId(1), offset: QueueOffset(2) };
        let plan = vec![
            carried(at[0], vec![entry(0)], "hello"),
            carried(at[2], vec![unknown, no_queue, entry(3), entry(2)], "hello"),
            carried(at[1], vec![entry(1)], "hell"),
            carried(at[1], vec![Reference::Half(9), Reference::Half(0)], "hello"),
        ];
        assert_eq!(relocates(&mut script, plan), (1, 5));
    }

    #[test]
    fn checksums_begin_at_their_feature_level_and_move_with_cached_entries() {
        let checksums = |script: &Script, entries: &[QueueEntry]| -> Vec<_> {
            let wanted: Vec<_> =
                entries.iter().map(|entry| MessageRef::new(QueueId(0), entry)).collect();
            let found = script.state.checksums(&topic(), &wanted).unwrap();
            found.into_iter().map(|checksum| checksum.map(u32::from)).collect()
        };
        let mut script = Script::with_messages(1);
        script.execute(Command::RaiseLevel(RaiseLevel { level: MESSAGE_CHECKSUMS }));
        script.appends(0, &[message("hello"), message("world")]);
        let [hello, world] = [b"hello", b"world"].map(|bytes| Some(crc32fast::hash(bytes)));
        let mut script = script.restarted();
        let before = entries(&script);
        assert_eq!(checksums(&script, &before), [None, hello, world]);

        relocates(&mut script, vec![carried(before[2].position.0, vec![entry(2)], "world")]);
        let after = entries(&script);
        assert_eq!(checksums(&script, &before), [None, hello, None]);
        assert_eq!(checksums(&script, &after), [None, hello, world]);
        script.execute(Command::Expire(Expire {
            topic: topic(),
            queue: QueueId(0),
            to: QueueOffset(2),
        }));
        assert_eq!(checksums(&script, &after), [None, None, world]);
    }
}
