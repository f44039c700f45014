//! Generates the commands of specifications, missed deletions and resends.

use bytes::Bytes;
use prost::Message as _;
use proto::Timestamp;
use proto::admin::GroupOptions;
use proto::lite::{GroupAttributes, TopicAttributes};

use super::Generator;
use crate::machine::apply::table::Command;
use crate::machine::dead_letters::ResendMessage;
use crate::machine::{
    DeletionSubject, MissedDeletion, PutGroupSpec, PutTopicSpec, PutWildcardGroup, QueueCounts,
    RecordDeletion, Retention, Route, Versioned,
};

impl Generator<'_> {
    pub(super) fn specs(&mut self) -> Command {
        match self.below(3) {
            0 if self.one_in(6) => self.missed_deletion(),
            0 => Command::PutTopicSpec(self.topic_spec().into()),
            1 if self.one_in(3) => {
                let spec = self.group_spec().into();
                Command::PutWildcardGroup(PutWildcardGroup { spec, wildcard: "true".to_owned() })
            }
            1 => Command::PutGroupSpec(self.group_spec().into()),
            _ => {
                let topic = self.topic();
                let queue = self.queue(&topic);
                let offset = self.offset(&topic, queue);
                Command::ResendMessage(ResendMessage { group: self.group(), topic, queue, offset })
            }
        }
    }

    fn missed_deletion(&mut self) -> Command {
        let subject = if self.one_in(2) {
            DeletionSubject::Topic(self.topic())
        } else {
            DeletionSubject::Group(self.group())
        };
        let time = Timestamp(self.u64(self.state.log_time().0));
        let deletion = MissedDeletion { version: self.version(), time };

        Command::RecordDeletion(RecordDeletion { subject, deletion, catches_up: self.one_in(2) })
    }

    fn part<T>(&mut self, value: T) -> Option<Versioned<T>> {
        self.one_in(2).then(|| Versioned { version: self.version(), value })
    }

    fn topic_spec(&mut self) -> PutTopicSpec {
        let write = self.below(5);
        let config = self.topic_config(write);
        let counts = QueueCounts { read: self.below(4), write, permission: config.permission };
        let options = self.one_in(2).then(Bytes::new);
        let other_hosts = self.one_of([&[][..], &[8, 1]]).into();
        let retention = Retention { ms: self.u64(9), bytes: self.u64(9) };
        let topic = self.topic();
        let keys = self.route_keys(&topic, &config);
        PutTopicSpec {
            topic,
            create_only: self.one_in(4),
            is_copy: self.one_in(2),
            route: (!self.one_in(3)).then_some(Route {
                config,
                counts,
                options,
                other_hosts,
                keys,
            }),
            retention: self.part(retention),
            attributes: self.part(TopicAttributes::default()),
        }
    }

    fn group_spec(&mut self) -> PutGroupSpec {
        let group = self.group();
        let config = self.put_group(group.clone()).config;
        let enabled = !self.one_in(4);
        let options = GroupOptions { version: self.version(), ..Default::default() };
        let options = Versioned { version: options.version, value: options.encode_to_vec().into() };
        let bind_topic = self.one_in(2).then(|| self.topic());
        PutGroupSpec {
            group,
            is_copy: self.one_in(2),
            config: self.part(config),
            enabled: self.part(enabled),
            options: self.one_in(2).then_some(options),
            attributes: self.part(GroupAttributes { bind_topic, ..GroupAttributes::default() }),
        }
    }
}
