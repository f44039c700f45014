//! The commands of feature level 4 as bytes.

use bytes::{BufMut, Bytes, BytesMut};
use proto::Queue;

use super::{DecodeError, Input, count_u16, put_dedupe_and_keys, put_message_header, tag, text};
use crate::command::{AppendDeadLetter, NewMessage, QueueLocks, Retry, SendBack};

pub(super) fn queue_locks(out: &mut BytesMut, tag: u8, c: &QueueLocks) {
    out.put_u8(tag);
    text(out, c.group.as_str());
    text(out, c.client.as_str());
    out.put_u16(count_u16(c.queues.len()));
    for queue in &c.queues {
        text(out, queue.topic.as_str());
        out.put_u32(queue.id.0);
    }
}

pub(super) fn append_dead_letter(mut out: BytesMut, c: &AppendDeadLetter) -> Vec<Bytes> {
    out.put_u8(tag::APPEND_DEAD_LETTER);
    text(&mut out, c.group.as_str());
    text(&mut out, c.topic.as_str());
    out.put_u32(c.queue.0);
    out.put_u32(c.attempts);
    put_message_header(&mut out, &c.message);
    vec![out.freeze(), c.message.bytes.clone()]
}

pub(super) fn send_back(out: &mut BytesMut, c: &SendBack) {
    out.put_u8(tag::SEND_BACK);
    text(out, c.group.as_str());
    text(out, c.topic.as_str());
    out.put_u32(c.queue.0);
    out.put_u64(c.offset.0);
    out.put_u8(c.delay_ms.is_some().into());
    if let Some(ms) = c.delay_ms {
        out.put_u64(ms);
    }
    out.put_u32(c.retry.reconsume_times);
    text(out, c.retry.origin_id.as_str());
    put_dedupe_and_keys(out, c.dedupe, &c.key_hashes);
}

impl Input {
    pub(super) fn send_back(&mut self) -> Result<SendBack, DecodeError> {
        let (group, topic) = (self.name("consumer group")?, self.name("topic")?);
        let (queue, offset) = (self.queue()?, self.offset()?);
        let delay_ms = self.flag("delay")?.then(|| self.u64()).transpose()?;
        let retry = Retry { reconsume_times: self.u32()?, origin_id: self.name("message id")? };
        let (dedupe, key_hashes) = self.dedupe_and_keys()?;
        Ok(SendBack { group, topic, queue, offset, delay_ms, retry, dedupe, key_hashes })
    }

    pub(super) fn queue_locks(&mut self) -> Result<QueueLocks, DecodeError> {
        Ok(QueueLocks {
            group: self.name("consumer group")?,
            client: self.name("client id")?,
            queues: self.list(7, |i| Ok(Queue { topic: i.name("topic")?, id: i.queue()? }))?,
        })
    }

    pub(super) fn append_dead_letter(&mut self) -> Result<AppendDeadLetter, DecodeError> {
        let (group, topic) = (self.name("consumer group")?, self.name("topic")?);
        let (queue, attempts, len) = (self.queue()?, self.u32()?, self.u32()?);
        let header = self.message_header()?;
        let message = NewMessage { bytes: self.take(len as usize)?, ..header };
        Ok(AppendDeadLetter { group, topic, queue, attempts, message })
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::command::{Command, CommitOffset, level};

    #[test]
    fn golden() {
        let (group, topic) = (|| "g".parse().unwrap(), || "t".parse().unwrap());
        let queue = QueueId(2);
        let queues = vec![Queue { topic: topic(), id: queue }];
        let locks = QueueLocks { group: group(), client: "c".parse().unwrap(), queues };
        let rewind = CommitOffset { group: group(), topic: topic(), queue, offset: QueueOffset(3) };
        let message =
            NewMessage { tag_hash: 5, key_hashes: vec![], dedupe: None, bytes: "hi".into() };
        let letter =
            AppendDeadLetter { group: group(), topic: topic(), queue, attempts: 4, message };
        let back = SendBack {
            group: group(),
            topic: topic(),
            queue,
            offset: QueueOffset(3),
            delay_ms: None,
            retry: Retry { reconsume_times: 4, origin_id: "o".parse().unwrap() },
            dedupe: None,
            key_hashes: vec![],
        };
        let later =
            SendBack { delay_ms: Some(5), dedupe: Some(6), key_hashes: vec![7], ..back.clone() };
        let cases: [(Command, &[u8]); 6] = [
            (
                Command::SendBack(back),
                b"\x7c\0\x01g\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\x04\0\x01o\0\0",
            ),
            (
                Command::SendBack(later),
                b"\x7c\0\x01g\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x03\x01\0\0\0\0\0\0\0\x05\0\0\0\x04\0\x01o\
                  \x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x06\x01\0\0\0\0\0\0\0\x07",
            ),
            (Command::LockQueues(locks.clone()), b"\x78\0\x01g\0\x01c\0\x01\0\x01t\0\0\0\x02"),
            (Command::UnlockQueues(locks), b"\x79\0\x01g\0\x01c\0\x01\0\x01t\0\0\0\x02"),
            (Command::RewindOffset(rewind), b"\x7a\0\x01g\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x03"),
            (
                Command::AppendDeadLetter(letter),
                b"\x7b\0\x01g\0\x01t\0\0\0\x02\0\0\0\x04\0\0\0\x02\0\0\0\0\0\0\0\x05\0\0hi",
            ),
        ];
        for (command, bytes) in cases {
            assert_eq!(command.encode().concat(), bytes);
            assert_eq!(Command::decode(Bytes::from_static(bytes)), Ok(command));
            assert_eq!(level::since(bytes[0]), 4);
            for end in 0..bytes.len() {
                let cut = Bytes::from_static(&bytes[..end]);
                assert_eq!(Command::decode(cut), Err(DecodeError::Short));
            }
        }
    }
}
