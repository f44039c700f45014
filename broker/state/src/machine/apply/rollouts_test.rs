//! Messages that are set aside stay unread until they are resent, or a decision removes them.

use bytes::Bytes;
use proto::v2::FilterExpression;
use proto::{QueueId, QueueOffset};

use super::script::{Script, commit, group, pick, pop, reset, topic};
use crate::machine::replay::PutFilters;
use crate::machine::rollouts::SetAsideAction::{self, Add, Remove, Resend};
use crate::machine::rollouts::{FilterStatus, PutRollout, UpdateSetAside};
use crate::machine::{Command, DeleteGroup, DeleteTopic, Expire, Pick, PopInRollout, ResetTo};

const QUEUE: QueueId = QueueId(0);

fn update(action: SetAsideAction, offsets: &[u64]) -> Command {
    let offsets = offsets.iter().copied().map(QueueOffset).collect();
    let update = UpdateSetAside { group: group(), topic: topic(), queue: QUEUE, action, offsets };
    Command::UpdateSetAside(update)
}

fn filters(tags: &[&str]) -> PutFilters {
    let filters = tags.iter().map(|tag| FilterExpression { r#type: 1, expression: (*tag).into() });
    PutFilters { group: group(), topic: topic(), filters: filters.collect() }
}

fn put_filters(tags: &[&str]) -> Command {
    Command::PutFilters(filters(tags))
}

/// An orderly consumer group, whose members have left the first filter.
fn put_rollout(tags: &[&str]) -> Command {
    let mut command = PutRollout::from(filters(tags));
    command.list.has_locked = true;
    command.list.filters[0].1 = FilterStatus::Departed;
    Command::PutRollout(command)
}

fn pop_in_rollout(picks: Vec<Pick>, offsets: &[u64]) -> Command {
    let set_aside = [(QUEUE, offsets.iter().copied().map(QueueOffset).collect())].into();
    Command::PopInRollout(Box::new(PopInRollout { pop: pop("w", picks), set_aside }))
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
    let cases: [(Command, u8, &[u8]); 4] = [
        (put_filters(&["a"]), 201, b"\0\x01\x01\0\0\0\x01a"),
        (update(Resend, &[258]), 202, b"\0\0\0\0\x02\0\x01\0\0\0\0\0\0\x01\x02"),
        (put_rollout(&["a"]), 220, b"\0\x01\x01\0\0\0\x01a\x01\x01"),
        (
            pop_in_rollout(Vec::new(), &[258]),
            221,
            b"\0\x01w\0\0\0\0\0\0\0\xea\x60\0\0\0\x01\0\0\0\0\0\x01\0\0\0\0\0\0\x01\x02",
        ),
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

#[test]
fn the_statuses_and_the_order_last_until_the_next_list() {
    let mut script = script();
    script.execute(put_rollout(&["a", "b"]));

    let mut script = script.restarted();
    let recorded = script.state.rollout_filters(&group(), &topic()).unwrap();
    assert_eq!(Vec::from_iter(recorded.awaited().map(ToString::to_string)), ["b"]);
    assert!(script.state.is_ordered_in_rollout(&group(), &topic()));

    script.execute(put_filters(&[]));
    assert!(!script.restarted().state.is_ordered_in_rollout(&group(), &topic()));
}

#[test]
fn a_pop_sets_aside_only_the_messages_that_it_passes() {
    let mut script = Script::with_messages(10);
    script.pops_range(0..2);

    script.execute(pop_in_rollout(vec![pick(0, 0..6, &[3])], &[1, 2, 3, 5, 6]));
    script.execute(pop_in_rollout(vec![pick(0, 8..10, &[])], &[9]));
    assert_eq!(set_aside(&script.restarted()), [2, 5]);
}
