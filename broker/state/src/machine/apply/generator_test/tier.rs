//! Generates the commands of tiered storage.

use proto::QueueId;
use proto::admin::OffsetRange;

use super::Generator;
use crate::machine::PutTopic;
use crate::machine::apply::script::config;
use crate::machine::apply::table::Command;
use crate::machine::dead_letters::{FailureCommand, WithMessage};
use crate::machine::history::RebuildTopic;
use crate::machine::tier::keys::dropped_before;
use crate::machine::tier::{
    AdoptObjects, ForgetObjects, Object, ObjectId, ObjectRecord, OpenTier, SkipBlocks,
    SkippedBlocks,
};
use crate::store::TopicId;

impl Generator<'_> {
    pub(super) fn tier(&mut self) -> Command {
        let name = self.topic();
        let tier = &self.state.tier;
        let topic = self.state.catalog.topics.id(&name).unwrap_or(TopicId(0));
        let Some(directory) = tier.header.directory else {
            return Command::OpenTier(OpenTier {
                directory: self.version(),
                url: "file:///t".into(),
            });
        };
        let objects = tier.topics.get(&topic).cloned().unwrap_or_default();
        let dropped =
            dropped_before(&*self.state.store(), self.state.log_time(), 1, |_| true).unwrap().pop();
        match (self.below(19), dropped) {
            (16, _) => {
                let range = OffsetRange { last_offset: self.u64(1), ..Default::default() };
                let id = ObjectId { topic, number: self.u64(objects.first) };
                return Command::SkipBlocks(SkipBlocks {
                    id,
                    blocks: SkippedBlocks { ranges: vec![range] },
                });
            }
            (17, _) => {
                let put = PutTopic { topic: name, config: config(1, 1), create_only: true };
                let topic = TopicId(self.state.catalog.topics.next_id().0 + 2);
                let first = ObjectId { topic, number: self.u64(3) };
                return Command::RebuildTopic(RebuildTopic {
                    put,
                    first,
                    starts: vec![self.u64(5)],
                });
            }
            (18, _) => {
                let counts = objects.offloaded_to.iter().map(|_| self.u32(2)).collect();
                let record = ObjectRecord {
                    starts: objects.offloaded_to,
                    counts,
                    ..ObjectRecord::default()
                };
                let id = ObjectId { topic, number: self.u64(objects.next) };
                return Command::AttachObject(Object { id, record });
            }
            (0, _) => return Command::AdoptObjects(AdoptObjects),
            (1, _) => {
                return Command::SkipObject(ObjectId { topic, number: self.u64(objects.first) });
            }
            (2..5, Some(dropped)) => {
                return Command::ForgetObjects(ForgetObjects {
                    dropped,
                    below: self.u64(dropped.end.number),
                });
            }
            (5, _) if objects.first < objects.next => {
                return Command::PutObject(tier.object(topic, objects.next - 1).unwrap());
            }
            (6..14, _) if objects.offloaded < objects.next => {
                return Command::Offload(ObjectId { topic, number: self.u64(objects.offloaded) });
            }
            _ => {}
        }
        let mut record = ObjectRecord {
            directory,
            term: 1,
            size: self.u32(90),
            message_bytes: self.u32(50),
            last_time: self.state.log_time().0,
            ..ObjectRecord::default()
        };
        for (queue, head) in
            self.state.topic(&name).iter().flat_map(|topic| topic.heads()).enumerate()
        {
            let start = objects.uploaded_to.get(queue).map_or(head.min.0, |to| head.min.0.max(*to));
            record.starts.push(self.u64(start));
            record.counts.push(self.u32((head.max.0 - start).try_into().unwrap()));
        }
        Command::PutObject(Object {
            id: ObjectId { topic, number: self.u64(objects.next) },
            record,
        })
    }

    /// Adds a copy of the message to half of the commands that may need one.
    pub(super) fn with_message(&mut self, generate: fn(&mut Self) -> Command) -> Command {
        let plain = generate(self);
        let (topic, (queue, offset), command): (_, (QueueId, _), _) = match plain.clone() {
            _ if self.one_in(2) => return plain,
            Command::DeadLetter(c) => {
                (c.topic.clone(), (c.handle.queue, c.handle.offset), FailureCommand::DeadLetter(c))
            }
            Command::DeadLetterExpired(c) if !c.handles.is_empty() => (
                c.topic.clone(),
                (c.handles[0].queue, c.handles[0].offset),
                FailureCommand::Expired(c),
            ),
            Command::SendBack(c) => {
                (c.topic.clone(), (c.queue, c.offset), FailureCommand::SendBack(c))
            }
            Command::ResendMessage(c) => {
                (c.topic.clone(), (c.queue, c.offset), FailureCommand::Resend(c))
            }
            _ => return plain,
        };
        let Some(entry) = self.state.offloaded(&topic, queue, offset) else { return plain };
        let bytes = self.one_of(["", "copy"]).into();
        Command::WithMessage(Box::new(WithMessage { command, entry, tag_hash: 1, bytes }))
    }
}
