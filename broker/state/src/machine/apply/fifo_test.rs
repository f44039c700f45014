//! Golden bytes of `PopFifo`, `DeadLetter` and `Redrive`.

use bytes::Bytes;
use proptest::prelude::*;
use proto::{QueueId, QueueOffset};

use super::table::Command;
use crate::machine::dead_letters::{DeadLetter, Redrive};
use crate::machine::pop::PopFifo;
use crate::machine::pop::fifo_commands::{FifoFresh, FifoPick, FifoRedelivery};
use crate::machine::subscriptions::Handle;

fn bytes(command: &Command) -> Bytes {
    command.encode().concat().into()
}

fn pop(attempt_id: Option<u64>, offset: u64, delivery: u64, block: u64, deliver: bool) -> Command {
    let again = FifoRedelivery { offset: QueueOffset(offset), delivery, block };
    let fresh = FifoFresh { offset: QueueOffset(offset), block, deliver };
    let pick = FifoPick {
        queue: QueueId(2),
        from: QueueOffset(3),
        to: QueueOffset(5),
        again: vec![again],
        fresh: vec![fresh],
    };
    Command::PopFifo(PopFifo {
        group: "g".parse().unwrap(),
        topic: "t".parse().unwrap(),
        client: "c".parse().unwrap(),
        auto_renew: true,
        invisible_ms: 7,
        attempt_id,
        picks: vec![pick],
    })
}

fn dead_letter() -> Command {
    let group = "g".parse().unwrap();
    let topic = "t".parse().unwrap();
    let handle = Handle { queue: QueueId(2), offset: QueueOffset(3), delivery: 4 };
    Command::DeadLetter(DeadLetter { group, topic, handle })
}

fn redrive() -> Command {
    let topic = "%DLQ%g".parse().unwrap();
    Command::Redrive(Redrive { topic, queue: QueueId(2), from: QueueOffset(3), count: 4 })
}

proptest! {
    #[test]
    fn what_is_encoded_is_decoded(
        attempt: Option<u64>, offset: u64, delivery: u64, block: u64, deliver: bool,
        cut in 1..40_usize,
    ) {
        for command in [pop(attempt, offset, delivery, block, deliver), dead_letter(), redrive()] {
            let bytes = bytes(&command);
            prop_assert_eq!(Command::decode(bytes.clone()), Ok(command));
            let end = bytes.len().saturating_sub(cut);
            prop_assert!(Command::decode(bytes.slice(..end)).is_err());
        }
    }
}

#[test]
fn golden() {
    let check = |command: &Command, expected: &str| {
        let hex = hex::encode(bytes(command));
        assert_eq!(hex, expected.replace(' ', ""), "{command:?}");
    };
    check(
        &pop(Some(9), 4, 6, 8, true),
        "14 0001 67 0001 74 0001 63 01 0000000000000007 01 0000000000000009 0001 \
         00000002 0000000000000003 0000000000000005 \
         0001 0000000000000004 0000000000000006 0000000000000008 \
         0001 0000000000000004 0000000000000008 01",
    );
    check(&dead_letter(), "15 0001 67 0001 74 00000002 0000000000000003 0000000000000004");
    check(&redrive(), "16 0006 25444c512567 00000002 0000000000000003 00000004");
}
