//! Options across restarts and deletions.

use prost::Message as _;
use proto::admin::{GroupOptions, TopicOptions};
use proto::v2::Permission;

use super::commands::groups::{GroupConfig, PutGroup};
use super::commands::options::{PutGroupOptions, PutTopicOptions};
use super::commands::topics::{DeleteTopic, PutQueues, QueueCounts};
use crate::machine::apply::script::{Script, config, group, handle, topic};
use crate::machine::apply::table::Command;
use crate::machine::base::{Outcome, Rejection};

fn put_group_options(version: u64, deleted: bool) -> Command {
    let options =
        GroupOptions { version, deleted, notify_disabled: !deleted, ..Default::default() };
    let options = options.encode_to_vec().into();
    Command::PutGroupOptions(PutGroupOptions { group: group(), options })
}

#[test]
fn topic_options_survive_a_restart_but_not_their_topic() {
    let mut script = Script::with_messages(1);
    let options = TopicOptions { order: Some(true), ..Default::default() };
    let counts = QueueCounts { read: 1, write: 1, permission: Permission::ReadWrite };
    let queues = PutQueues { topic: topic(), config: config(1, 9), counts };
    let put = PutTopicOptions { queues, options: options.encode_to_vec().into() };
    script.execute(Command::PutTopicOptions(put));
    let mut script = script.restarted();
    assert_eq!(script.state.catalog.options_of_topic(&topic()), Some(&options));
    script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
    assert!(script.restarted().state.catalog.topic_options.by_id().is_empty());
}

#[test]
fn a_deleted_group_keeps_its_offsets_and_returns_with_default_settings() {
    let mut script = Script::with_messages(3);
    let config = GroupConfig { max_attempts: 3, ..GroupConfig::default() };
    script.execute(Command::PutGroup(PutGroup { group: group(), config }));
    let handles: Vec<_> = script.pops_range(0..2).iter().map(handle).collect();
    script.acks(&handles);
    assert_eq!(script.execute(put_group_options(5, false)), Outcome::Done);
    let stale = Outcome::Rejected(Rejection::StaleVersion { current: 5 });
    assert_eq!(script.execute(put_group_options(4, true)), stale);
    assert_eq!(script.execute(put_group_options(6, true)), Outcome::Done);

    let mut script = script.restarted();
    assert!(script.state.catalog.is_deleted_group(&group()));
    assert_eq!(script.progress(), (2, 2, 0));
    script.pops_range(2..3);
    let script = script.restarted();
    assert_eq!(script.state.catalog.options_of_group(&group()), None);
    assert_eq!(script.state.group(&group()), Some(&GroupConfig::default()));
}
