//! Messages that are set aside stay unread until they are resent, or a decision removes them.

use bytes::Bytes;
use proto::v2::FilterExpression;
use proto::{QueueId, QueueOffset};

use super::script::{Script, commit, group, reset, topic};
use crate::machine::rollouts::SetAsideAction::{self, Add, Remove, Resend};
use crate::machine::rollouts::{PutFilters, UpdateSetAside};
use crate::machine::{Command, DeleteGroup, DeleteTopic, Expire, ResetTo};

const QUEUE: QueueId = QueueId(0);

fn update(action: SetAsideAction, offsets: &[u64]) -> Command {
    let offsets = offsets.iter().copied().map(QueueOffset).collect();
    let update = UpdateSetAside { group: group(), topic: topic(), queue: QUEUE, action, offsets };
    Command::UpdateSetAside(update)
}

fn put_filters(tags: &[&str]) -> Command {
    let filters = tags.iter().map(|tag| FilterExpression { r#type: 1, expression: (*tag).into() });
    Command::PutFilters(PutFilters { group: group(), topic: topic(), filters: filters.collect() })
}

/// The consumer group has passed 300 messages, and has set aside four in three pages.
fn script() -> Script {
    let mut script = Script::with_messages(300);
    let set_aside = update(Add, &[1, 127, 128, 299, 300]);
    script.execute_all(vec![put_filters(&["a", "b"]), set_aside, commit(0, 300)]);
    script.restarted()
}

fn set_aside(script: &Script) -> Vec<u64> {
    let offsets = script.state.set_aside(&group(), &topic(), QUEUE).into_iter();
    offsets.flat_map(|set| set.iter_from(QueueOffset(0))).map(|offset| offset.0).collect()
}

#[test]
fn the_commands_keep_their_bytes() {
    let text = |name: &str| [&[0, u8::try_from(name.len()).unwrap()], name.as_bytes()].concat();
    let names = [text(group().as_str()), text(topic().as_str())].concat();
    let cases: [(Command, u8, &[u8]); 2] = [
        (put_filters(&["a"]), 201, b"\0\x01\x01\0\0\0\x01a"),
        (update(Resend, &[258]), 202, b"\0\0\0\0\x02\0\x01\0\0\0\0\0\0\x01\x02"),
    ];

    for (command, tag, rest) in cases {
        let bytes = [&[tag], &names[..], rest].concat();
        assert_eq!(command.encode().concat(), bytes);
        assert_eq!(Command::decode(Bytes::from(bytes)), Ok(command));
    }
}

#[test]
fn messages_that_are_set_aside_count_as_unread() {
    let script = script();
    let state = &script.state;

    assert_eq!(set_aside(&script), [1, 127, 128, 299]);
    assert_eq!(state.lag_in(&group(), &topic(), 0..1), 4);
    assert_eq!(state.most_unread(&topic(), &[(QUEUE, QueueOffset(128))]), 2);
    assert_eq!(state.undrained_of(&topic()).unwrap().unconsumed, [(Some(group()), 4)]);
}

#[test]
fn a_repeated_command_resends_each_message_once() {
    let mut script = script();
    let resend = update(Resend, &[1, 2, 128]);
    script.execute_all(vec![resend.clone(), resend, update(Remove, &[127, 299]), put_filters(&[])]);

    assert_eq!(script.state.lag_in(&group(), &topic(), 0..1), 2);
    assert!(script.restarted().state.rollouts.is_empty());
}

#[test]
fn only_expiry_a_skip_and_a_deletion_remove_them() {
    let expire = |to| Command::Expire(Expire { topic: topic(), queue: QUEUE, to: QueueOffset(to) });
    let cases: [(Command, &[u64]); 6] = [
        (reset(&[(0, ResetTo::Offset(QueueOffset(200)))]), &[1, 127, 128, 299]),
        (expire(127), &[127, 128, 299]),
        (expire(129), &[299]),
        (reset(&[(0, ResetTo::End)]), &[]),
        (Command::DeleteGroup(DeleteGroup { group: group() }), &[]),
        (Command::DeleteTopic(DeleteTopic { topic: topic() }), &[]),
    ];

    for (command, left) in cases {
        let mut script = script();
        script.execute(command.clone());
        assert_eq!(set_aside(&script.restarted()), left, "{command:?}");
    }
}
