//! Golden bytes of the commands of feature level 4.

use bytes::Bytes;
use proto::{Queue, QueueId, QueueOffset};

use super::table::{self, Command};
use crate::machine::base::DecodeError;
use crate::machine::dead_letters::{AppendDeadLetter, SendBack};
use crate::machine::locks::QueueLocks;
use crate::machine::offsets::CommitOffset;
use crate::machine::queues::{NewMessage, Retry};

#[test]
fn golden() {
    let group = || "g".parse().unwrap();
    let topic = || "t".parse().unwrap();
    let queue = QueueId(2);
    let queues = vec![Queue { topic: topic(), id: queue }];
    let locks = QueueLocks { group: group(), client: "c".parse().unwrap(), queues };
    let rewind = CommitOffset { group: group(), topic: topic(), queue, offset: QueueOffset(3) };
    let message = NewMessage { tag_hash: 5, key_hashes: vec![], dedupe: None, bytes: "hi".into() };
    let letter = AppendDeadLetter { group: group(), topic: topic(), queue, attempts: 4, message };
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
