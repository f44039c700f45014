//! Retries of classic consumers: the model keeps a copy of the record with every entry.

use std::collections::BTreeMap;

use broker_state::machine::{
    AppendResult, Command, DeleteTopic, Expire, Fire, NewMessage, Outcome, PutTopic, QueueEntry,
    Redrive, Rejection, Retry, SendBack, State, TopicConfig, dead_letter_topic,
};
use proptest::prelude::*;
use proto::remoting::retry_topic;
use proto::{QueueId, QueueOffset, Topic, v2};

use crate::model::{ApplyContext, Destination, Model};
use crate::steps::{GROUPS, Step, group, topic};

type EntryKey = (Topic, QueueId, QueueOffset);
pub(crate) type Retries = BTreeMap<EntryKey, Retry>;

/// Other steps consume and redrive the dead letters of this group.
const GROUP: usize = GROUPS.len() - 1;

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let retries = retry_topic(&group(GROUP));
    let letters = dead_letter_topic(&group(GROUP));
    let own = || prop::sample::select(vec![retries.clone(), letters.clone()]);
    let entry = (prop_oneof![Just(topic(0)), own()], prop::bool::weighted(0.1), 0..3_u64);
    let delay = prop::option::of(prop::sample::select(vec![0_u64, 0, 50, 60_000]));
    let dedupe = prop::option::of(200..216_u128);
    let back = (entry, delay, 1..99_u32, dedupe, prop::collection::vec(0..5_u64, 0..3)).prop_map(
        |((topic, second, offset), delay_ms, times, dedupe, key_hashes)| {
            let origin_id = format!("ID{}", times % 7).parse().unwrap();
            Command::SendBack(SendBack {
                group: group(GROUP),
                topic,
                queue: QueueId(second.into()),
                offset: QueueOffset(offset),
                delay_ms,
                retry: Retry { reconsume_times: times, origin_id },
                dedupe,
                key_hashes,
            })
        },
    );
    let queue = QueueId(0);
    let expire = (own(), 0..3_u64)
        .prop_map(move |(topic, to)| Command::Expire(Expire { topic, queue, to: QueueOffset(to) }));
    let delete = own().prop_map(|topic| Command::DeleteTopic(DeleteTopic { topic }));
    let put =
        (prop_oneof![9 => 1..3_u32, 1 => Just(0)], 1..9_u64).prop_map(move |(queues, version)| {
            let config = TopicConfig {
                queues,
                permission: v2::Permission::ReadWrite,
                accepts: vec![v2::MessageType::Normal],
                placement: vec![("broker-a".parse().unwrap(), queues)],
                version,
            };
            Command::PutTopic(PutTopic { topic: retries.clone(), config, create_only: false })
        });
    let redrive = (0..3_u64).prop_map(move |from| {
        let topic = letters.clone();
        let from = QueueOffset(from);
        Command::Redrive(Redrive { topic, queue, from, count: 1 })
    });
    let fire = Just(Command::Fire(Fire { most: 9 }));
    prop_oneof![24 => back, 6 => fire, 6 => redrive, 5 => put, 2 => expire, 1 => delete]
        .prop_map(Step::Administer)
}

impl Model {
    pub(crate) fn send_back(
        &mut self,
        at: ApplyContext,
        c: &SendBack,
    ) -> Result<Outcome, Rejection> {
        let retries = retry_topic(&c.group);
        let letters = dead_letter_topic(&c.group);
        if [&retries, &letters].iter().any(|to| self.sent_before(at, to, c.dedupe).is_some()) {
            return Ok(Outcome::Done);
        }
        let entry = self.held_entry(&(c.topic.clone(), c.queue, c.offset))?;
        let mut message = NewMessage {
            tag_hash: entry.tag_hash,
            key_hashes: c.key_hashes.clone(),
            dedupe: c.dedupe,
            bytes: vec![0; entry.len as usize].into(),
        };
        if let Some(ms) = c.delay_ms {
            self.writable(&retries, SendBack::QUEUE)?;
            let stored = (entry.position.0, message);
            self.delay_retry(at, (retries, at.stamp + ms), stored, c.retry.clone());
            return Ok(Outcome::Done);
        }
        self.topics.get(&retries).ok_or(Rejection::TopicNotFound)?;
        self.dead_letter_topic(at, &c.group, &retries);
        // Dead letters are in no index.
        message.key_hashes.clear();
        let queue = QueueId(0);
        let offset = self.enqueue(at, &letters, queue, entry.position.0, &message);
        let placed = AppendResult { queue, offset, repeated: false };
        self.remember(at, &letters, &message, Destination::ToQueue(placed));
        self.origins.insert((letters.clone(), offset.0), (retries, SendBack::QUEUE));
        self.retries.insert((letters, queue, offset), c.retry.clone());
        Ok(Outcome::Done)
    }

    fn held_entry(&self, (topic, queue, offset): &EntryKey) -> Result<QueueEntry, Rejection> {
        let known = self.topics.get(topic).ok_or(Rejection::TopicNotFound)?;
        let queues = known.readable;
        let entries = known.queues[..queues as usize].get(queue.0 as usize);
        let entries = entries.ok_or(Rejection::QueueNotFound { queues })?;
        let min = QueueOffset(self.min_of(topic, *queue));
        let max = QueueOffset(entries.len() as u64);
        let entry = entries.iter().find(|entry| entry.offset == *offset && min <= *offset);
        entry.copied().ok_or(Rejection::OffsetOutOfRange { min, max })
    }

    pub(crate) fn copy_retry(&mut self, from: &EntryKey, to: EntryKey) {
        let retry = self.retries.get(from).cloned();
        self.retries.extend(retry.map(|retry| (to, retry)));
    }
}

/// Checks the position and retry record of every entry, retained or not, against the model.
pub(crate) fn check(state: &State, model: &Model) {
    for (topic, known) in &model.topics {
        for (queue, entries) in (0..).map(QueueId).zip(&known.queues) {
            for offset in entries.iter().map(|entry| entry.offset) {
                let place = (topic.clone(), queue, offset);
                let entry = model.held_entry(&place);
                assert_eq!(state.entry(topic, queue, offset).unwrap(), entry.ok(), "{place:?}");
                let retry = entry.map(|_| model.retries.get(&place).cloned());
                assert_eq!(state.retry_record(topic, queue, offset).unwrap(), retry, "{place:?}");
            }
        }
    }
    let retries = retry_topic(&group(GROUP));
    for hash in 0..5 {
        let mut found = state.find_by_key(&retries, hash, usize::MAX).unwrap();
        let keys = model.keys.iter().filter(|(h, of, ..)| *h == hash && *of == retries);
        let kept = keys.filter(|(_, of, q, o)| model.keeps(of, *q, *o));
        let mut expected: Vec<_> = kept.map(|(_, _, q, o)| (*q, *o)).collect();
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "key {hash}");
    }
}
