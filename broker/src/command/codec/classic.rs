//! Binary encoding of the classic consumer commands (feature level 4).

use bytes::{BufMut, Bytes, BytesMut};

use super::{DecodeError, Encoding, Input, put_dedupe_and_keys, put_message_header, text};
use crate::command::{
    NewMessage,
    classic::{AppendDeadLetter, Retry, SendBack},
};

impl Encoding for AppendDeadLetter {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u32(self.attempts);
        put_message_header(out, &self.message);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let (group, topic) = (input.name("consumer group")?, input.name("topic")?);
        let (queue, attempts, len) = (input.queue()?, input.u32()?, input.u32()?);
        let header = input.message_header()?;
        let message = NewMessage { bytes: input.take(len as usize)?, ..header };
        Ok(Self { group, topic, queue, attempts, message })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::once(&self.message.bytes)
    }
}

impl Encoding for SendBack {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.offset.0);
        out.put_u8(self.delay_ms.is_some().into());
        if let Some(ms) = self.delay_ms {
            out.put_u64(ms);
        }
        out.put_u32(self.retry.reconsume_times);
        text(out, self.retry.origin_id.as_str());
        put_dedupe_and_keys(out, self.dedupe, &self.key_hashes);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let (group, topic) = (input.name("consumer group")?, input.name("topic")?);
        let (queue, offset) = (input.queue()?, input.offset()?);
        let delay_ms = input.flag("delay")?.then(|| input.u64()).transpose()?;
        let retry = Retry { reconsume_times: input.u32()?, origin_id: input.name("message id")? };
        let (dedupe, key_hashes) = input.dedupe_and_keys()?;
        Ok(Self { group, topic, queue, offset, delay_ms, retry, dedupe, key_hashes })
    }
}

#[cfg(test)]
mod tests {
    use proto::{Queue, QueueId, QueueOffset};

    use super::*;
    use crate::{
        clients::commands::QueueLocks,
        offsets::commands::CommitOffset,
        state::table::{self, Command},
    };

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
            assert_eq!(table::level_of(bytes[0]), 4);
            for end in 0..bytes.len() {
                let cut = Bytes::from_static(&bytes[..end]);
                assert_eq!(Command::decode(cut), Err(DecodeError::Short));
            }
        }
    }
}
