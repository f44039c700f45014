//! Each message belongs to a lane or to its base, and a closing lane returns what it has not finished.

use prost::Message as _;
use proto::admin::{GroupOptions, LaneSpec};
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::lite::FIRST_QUEUE;
use proto::v2::{self, FilterExpression};
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp};

use super::script::{Script, commit, config, group, handle, message, put_topic, topic};
use crate::machine::lanes::{ChangeLanes, HastenRetries, LaneChange, LaneReturn, RemoveLane};
use crate::machine::{
    Append, Command, CommitOffset, DeleteGroup, LiteCommand, Outcome, PutGroupSpec, PutQuota,
    Quota, QuotaTarget, Rejection, ResetOffsets, ResetTo, TimerId, TopicConfig, Versioned,
};

const QUEUE: QueueId = QueueId(0);

/// The script's own consumer group is the lane.
fn base() -> ConsumerGroup {
    "base".parse().unwrap()
}

fn put_lane(lane: &ConsumerGroup, filter: Option<&str>, percent: Option<u32>) -> Command {
    let filter = filter.map(Into::into);
    let spec = LaneSpec { base: "base".into(), filter, percent, fallback_ms: None };
    let value = GroupOptions { lane: Some(spec), ..Default::default() }.encode_to_vec().into();

    Command::PutGroupSpec(Box::new(PutGroupSpec {
        group: lane.clone(),
        is_copy: false,
        config: None,
        enabled: None,
        options: Some(Versioned { version: 0, value }),
        attributes: None,
    }))
}

fn change(change: LaneChange) -> Command {
    Command::ChangeLanes(ChangeLanes { base: base(), topic: topic(), change }.into())
}

fn open(lane: &ConsumerGroup, tags: &str) -> Command {
    let filters = vec![FilterExpression { r#type: 1, expression: tags.into() }];
    change(LaneChange::Open { lane: lane.clone(), filters })
}

fn give_back(next: u64, offsets: &[u64]) -> Command {
    let offsets = offsets.iter().copied().map(QueueOffset).collect();
    let next = QueueOffset(next);
    change(LaneChange::Return(LaneReturn {
        lane: group(),
        queue: QUEUE,
        next,
        offsets,
        copied: vec![],
    }))
}

fn commit_base(offset: u64) -> Command {
    let offset = QueueOffset(offset);
    Command::CommitOffset(CommitOffset { group: base(), topic: topic(), queue: QUEUE, offset })
}

/// Messages 0 and 1 precede the lane, which takes the tag `grey`; 2 to 5 follow its opening.
fn opened() -> Script {
    let mut script = Script::with_messages(2);
    script.execute_all(vec![put_lane(&group(), Some("TAGS = 'grey'"), None), open(&group(), "*")]);
    script.appends(0, &vec![message("hello"); 4]);
    script.restarted()
}

/// The consumer groups among `lanes` and the base that would get such a message at this offset.
fn owners(script: &Script, lanes: &[&ConsumerGroup], offset: u64, tag: &str, key: &str) -> String {
    let system = v2::SystemProperties {
        tag: Some(tag.into()),
        keys: vec![key.into()],
        ..Default::default()
    };
    let bytes = v2::Message { system_properties: Some(system.into()), ..Default::default() }
        .encode_to_vec();
    let message = BorrowedMessage::read(&bytes).unwrap();

    let base = base();
    let gets = |reader: &&ConsumerGroup| {
        script.state.share(reader, &topic()).is_none_or(|share| {
            let lane = share.is_lane.then_some(*reader);
            share.division.belongs_to(lane, (QUEUE, QueueOffset(offset)), &message, "")
        })
    };
    let readers = lanes.iter().copied().chain([&base]);
    Vec::from_iter(readers.filter(gets).map(ConsumerGroup::as_str)).join(" ")
}

fn owner_of_grey(script: &Script, offset: u64) -> String {
    owners(script, &[&group()], offset, "grey", "k")
}

fn lag(script: &Script, reader: &ConsumerGroup) -> u64 {
    script.state.lag_in(reader, &topic(), 0..1)
}

#[test]
fn the_commands_keep_their_bytes() {
    let lane: ConsumerGroup = "l".parse().unwrap();
    let step = LaneReturn {
        lane: lane.clone(),
        queue: QueueId(3),
        next: QueueOffset(4),
        offsets: vec![QueueOffset(5)],
        copied: vec![QueueOffset(6)],
    };
    let timers = vec![TimerId { due: Timestamp(7), number: 8 }];
    let quota = Quota { messages_per_second: 1, bytes_per_second: 2 };

    let head = "e6 0004 62617365 0006 6f7264657273";
    for (command, expected) in [
        (open(&lane, "a"), format!("{head} 00 0001 6c 0001 01 00000001 61")),
        (change(LaneChange::Close(lane.clone())), format!("{head} 01 0001 6c")),
        (
            change(LaneChange::Return(step)),
            format!(
                "{head} 02 0001 6c 00000003 0000000000000004 0001 0000000000000005 0001 0000000000000006"
            ),
        ),
        (change(LaneChange::Tidy), format!("{head} 03")),
        (
            Command::HastenRetries(HastenRetries { group: lane.clone(), timers }),
            "e7 0001 6c 0001 0000000000000007 0000000000000008".to_owned(),
        ),
        (Command::RemoveLane(RemoveLane { lane }), "e8 0001 6c".to_owned()),
        (
            Command::PutQuota(PutQuota { of: QuotaTarget::User("u".into()), quota }),
            "3f 03 0001 75 0000000000000001 0000000000000002".to_owned(),
        ),
    ] {
        let bytes = command.encode().concat();
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }
}

#[test]
fn the_owner_of_a_stored_message_outlasts_later_changes() {
    let mut script = opened();
    script.execute(put_lane(&group(), Some("TAGS = 'blue'"), None));
    script.appends(0, &[message("hello")]);
    script.execute(change(LaneChange::Close(group())));

    let digest = script.state.digest();
    let script = script.restarted();
    assert_eq!(script.state.digest(), digest);

    let of_tag = |tag| [1, 2, 5, 6, 7].map(|offset| owners(&script, &[&group()], offset, tag, "k"));
    assert_eq!(of_tag("grey"), ["base", "audit", "audit", "base", "base"]);
    assert_eq!(of_tag("blue"), ["base", "base", "base", "audit", "base"]);
}

#[test]
fn filters_win_over_percentages_and_a_key_keeps_its_lane_when_the_share_grows() {
    let [first, second] = ["a-percent", "b-filter"].map(|name| name.parse().unwrap());
    let mut script = Script::with_queues(1);
    script.execute_all(vec![
        put_lane(&first, None, Some(5)),
        put_lane(&second, Some("TAGS = 'grey'"), None),
        open(&first, "grey || plain"),
        open(&second, "*"),
    ]);
    let taken = |script: &Script, tag: &str, owner: &str| {
        let is_taken =
            |key: &u32| owners(script, &[&first, &second], 0, tag, &key.to_string()) == owner;
        Vec::from_iter((0..2000).filter(is_taken))
    };

    assert_eq!(taken(&script, "grey", "b-filter").len(), 2000);
    assert_eq!(taken(&script, "unsubscribed", "base").len(), 2000);
    let few = taken(&script, "plain", "a-percent");
    assert!((70..130).contains(&few.len()), "{}", few.len());
    assert_eq!(taken(&script, "plain", "base").len(), 2000 - few.len());

    script.execute(put_lane(&first, None, Some(50)));
    let many = taken(&script, "plain", "a-percent");
    assert!((900..1100).contains(&many.len()) && few.iter().all(|key| many.contains(key)));
}

#[test]
fn a_closing_lane_returns_each_unfinished_message_once_and_keeps_nothing() {
    let mut script = opened();
    script.execute(commit_base(6));
    let granted = script.pops_range(2..4);
    script.execute_all(vec![change(LaneChange::Close(group())), change(LaneChange::Tidy)]);

    let (_, unfinished) = script.state.unfinished(&group(), &topic(), QUEUE, 10).unwrap();
    assert_eq!(unfinished.taken, [2, 3].map(QueueOffset));
    assert_eq!(unfinished.unread, QueueOffset(4)..QueueOffset(6));

    // A member finishes one after the leader has looked, and the command is repeated.
    script.acks(&[handle(&granted[0])]);
    script.execute_all(vec![give_back(6, &[2, 3, 5]), give_back(6, &[2, 3, 5])]);
    let Command::CommitOffset(stale) = commit(0, 2) else { unreachable!("it is a commit") };
    script.execute(Command::RewindOffset(stale));
    assert_eq!((lag(&script, &base()), lag(&script, &group())), (2, 0));

    script.execute(change(LaneChange::Tidy));
    let script = script.restarted();
    assert!(script.state.catalog.lanes.divisions().is_empty());
    assert!(!script.state.has_position(&group(), &topic()));
}

#[test]
fn a_closed_lane_gets_no_offset_and_reopens_without_its_old_messages() {
    let mut script = opened();
    let close = [change(LaneChange::Close(group())), give_back(6, &[]), change(LaneChange::Tidy)];
    script.execute_all(close.into());

    script.execute(commit(0, 3));
    assert!(script.pops_range(0..6).is_empty());
    assert_eq!(script.state.subscribed_since(&group(), &topic()), None);

    script.execute(open(&group(), "*"));
    assert_eq!(script.progress(), (6, 6, 0));
    assert_eq!([5, 6].map(|offset| owner_of_grey(&script, offset)), ["", "audit"]);
}

#[test]
fn a_reset_of_the_base_replays_the_messages_of_its_lanes_too() {
    let mut script = opened();
    let reset =
        ResetOffsets { group: base(), topic: topic(), queues: vec![(QUEUE, ResetTo::Begin)] };
    script.execute_all(vec![commit_base(4), Command::ResetOffsets(reset)]);

    assert_eq!([3, 4].map(|offset| owner_of_grey(&script, offset)), ["audit base", "audit"]);
}

#[test]
fn a_reset_in_a_lite_topic_leaves_the_lanes_as_they_are() {
    let mut script = opened();
    let accepts = vec![v2::MessageType::Normal, v2::MessageType::Lite];
    let append = Append { topic: topic(), queue: QUEUE, messages: vec![message("hello")] };
    script.execute_all(vec![
        put_topic(topic().as_str(), TopicConfig { accepts, ..config(1, 100) }),
        Command::Lite(LiteCommand::Append { lite_topic: "a".parse().unwrap(), append }),
    ]);
    let before = script.state.catalog.lanes.divisions().clone();

    for to in [ResetTo::End, ResetTo::Begin] {
        let reset = ResetOffsets { group: base(), topic: topic(), queues: vec![(FIRST_QUEUE, to)] };
        let outcome = script.execute(Command::ResetOffsets(reset));
        assert!(matches!(outcome, Outcome::OffsetsReset { .. }), "{outcome:?}");
    }

    assert_eq!(script.state.catalog.lanes.divisions(), &before);
}

#[test]
fn a_deleted_lane_holds_its_messages_until_it_has_returned_them() {
    let mut script = opened();
    let delete = || Command::DeleteGroup(DeleteGroup { group: group() });
    let remove = || Command::RemoveLane(RemoveLane { lane: group() });
    assert_eq!(script.execute_all(vec![delete(), remove()]), [Outcome::Done, Outcome::Done]);
    assert_eq!(script.execute(delete()), Outcome::Rejected(Rejection::GroupNotFound));

    let mut script = script.restarted();
    let waiters = script.state.waiters(&topic(), QUEUE);
    assert!(waiters.iter().any(|waiter| waiter.group == group() && waiter.from == QueueOffset(2)));

    // Its members neither revive it nor open it.
    script.execute_all(vec![
        commit(0, 3),
        give_back(6, &[4]),
        change(LaneChange::Tidy),
        open(&group(), "*"),
    ]);
    assert!(script.state.catalog.is_deleted_group(&group()));
    assert!(script.state.lane_topics(&group()).is_empty());

    script.execute(remove());
    assert_eq!(script.state.group(&group()), None);
    assert_eq!(script.state.catalog.lanes.get(&group()), None);
}
