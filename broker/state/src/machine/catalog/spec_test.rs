//! The commands that store a specification as a whole.

use proto::lite::{GroupAttributes, TopicAttributes};
use proto::v2::Permission;

use super::commands::retention::Retention;
use super::commands::spec::{PutGroupSpec, PutTopicSpec, PutWildcardGroup, Route, Versioned};
use super::commands::topics::QueueCounts;
use super::{DeleteGroup, DeleteTopic, GroupConfig};
use crate::machine::apply::script::{Script, config, group, topic};
use crate::machine::apply::table::Command;
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::base::{Outcome, Rejection};
use crate::machine::catalog::commands::groups::Backoff;

fn script() -> Script {
    let mut script = Script::new();
    script.execute(Command::RaiseLevel(RaiseLevel { level: level::SPECS }));
    script
}

/// Every value follows from the version.
fn topic_spec(version: u32) -> PutTopicSpec {
    let counts = QueueCounts::plain(version, Permission::ReadWrite);
    let config = config(version, version.into());
    let attributes = TopicAttributes { expiration_s: version, quota: 9 };
    let version = version.into();
    PutTopicSpec {
        topic: topic(),
        create_only: false,
        is_copy: false,
        route: Some(Route {
            config,
            counts,
            options: None,
            other_hosts: vec![8, 1].into(),
            keys: None,
        }),
        retention: Some(Versioned { version, value: Retention { ms: version, bytes: 0 } }),
        attributes: Some(Versioned { version, value: attributes }),
    }
}

fn group_spec(version: u32) -> PutGroupSpec {
    let backoff = Backoff::Customized { steps_ms: vec![7] };
    let config = GroupConfig { fifo: true, max_attempts: version, backoff };
    let attributes = GroupAttributes { client_quota: version, ..GroupAttributes::default() };
    let version = version.into();
    PutGroupSpec {
        group: group(),
        is_copy: false,
        config: Some(Versioned { version, value: config }),
        enabled: Some(Versioned { version, value: false }),
        options: None,
        attributes: Some(Versioned { version, value: attributes }),
    }
}

/// The queues, the retention time and the expiration of the topic.
fn topic_values(script: &Script) -> Option<(u32, u64, u32)> {
    let known = script.state.topic(&topic())?;
    let attributes = script.state.catalog.topic_attributes(&topic());
    Some((known.config().queues, known.retention().ms, attributes.expiration_s))
}

#[test]
fn one_stale_part_rejects_the_whole_command() {
    let mut script = script();
    assert_eq!(script.execute(Command::PutTopicSpec(topic_spec(5).into())), Outcome::Done);
    assert_eq!(script.execute(Command::PutGroupSpec(group_spec(5).into())), Outcome::Done);

    let stale = Outcome::Rejected(Rejection::StaleVersion { current: 5 });
    let put = PutTopicSpec { attributes: topic_spec(4).attributes, ..topic_spec(6) };
    assert_eq!(script.execute(Command::PutTopicSpec(put.into())), stale);
    let put = PutTopicSpec { create_only: true, ..topic_spec(6) };
    assert_eq!(script.execute(Command::PutTopicSpec(put.into())), stale);
    let put = PutGroupSpec { attributes: group_spec(4).attributes, ..group_spec(6) };
    assert_eq!(script.execute(Command::PutGroupSpec(put.into())), stale);

    let script = script.restarted();
    assert_eq!(topic_values(&script), Some((5, 5, 5)));
    assert_eq!(script.state.group(&group()).unwrap().max_attempts, 5);
    assert!(!script.state.is_enabled(&group()));
}

#[test]
fn a_copy_stores_only_its_newer_parts() {
    let mut script = script();
    script.execute(Command::PutTopicSpec(topic_spec(5).into()));
    let put = PutTopicSpec { is_copy: true, retention: topic_spec(6).retention, ..topic_spec(4) };
    assert_eq!(script.execute(Command::PutTopicSpec(put.into())), Outcome::Done);
    assert_eq!(topic_values(&script), Some((5, 6, 5)));
}

#[test]
fn a_copy_does_not_undo_a_deletion() {
    let mut script = script();
    script.execute(Command::PutTopicSpec(topic_spec(5).into()));
    script.execute(Command::PutGroupSpec(group_spec(5).into()));
    script.at(7).execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
    script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));

    let mut script = script.restarted();
    for (version, exists) in [(5, false), (7, false), (8, true)] {
        let put = PutTopicSpec { is_copy: true, ..topic_spec(version) };
        assert_eq!(script.execute(Command::PutTopicSpec(put.into())), Outcome::Done);
        let put = PutGroupSpec { is_copy: true, ..group_spec(version) };
        assert_eq!(script.execute(Command::PutGroupSpec(put.into())), Outcome::Done);
        assert_eq!(topic_values(&script).is_some(), exists);
        assert_eq!(script.state.group(&group()).is_some(), exists);
    }
}

#[test]
fn golden() {
    let options = Some(Versioned { version: 2, value: vec![16, 2].into() });
    let commands = [
        Command::PutTopicSpec(topic_spec(2).into()),
        Command::PutGroupSpec(PutGroupSpec { options, ..group_spec(2) }.into()),
        Command::PutWildcardGroup(PutWildcardGroup {
            spec: PutGroupSpec { config: None, enabled: None, ..group_spec(2) }.into(),
            wildcard: "*".to_owned(),
        }),
    ];
    let expected = [
        "b7 0006 6f7264657273 00 00 \
         01 00000002 04 01 01 0001 0008 62726f6b65722d61 00000002 0000000000000002 \
         00000002 00000002 04 00 0002 0801 00 \
         01 0000000000000002 0000000000000002 0000000000000000 \
         01 0000000000000002 00000002 00000009",
        "b8 0005 6175646974 00 \
         01 0000000000000002 01 00000002 00 01 0000000000000007 \
         01 0000000000000002 00 \
         01 0000000000000002 0002 1002 \
         01 0000000000000002 00 00 00 00 00000002 00000064",
        "d2 0005 6175646974 00 00 00 00 \
         01 0000000000000002 00 00 00 00 00000002 00000064 \
         0001 2a",
    ];
    for (command, expected) in commands.into_iter().zip(expected) {
        let bytes = command.encode().concat();
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }
}
