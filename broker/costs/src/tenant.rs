//! The state of one bystander: a record in each table that grows with the number of tenants.

use bytes::Bytes;
use prost::Message as _;
use proto::lite::GroupAttributes;
use proto::users::{Account, Record};
use proto::v2::{self, FilterExpression, FilterType, MessageType};
use proto::{ClientId, ConsumerGroup, Queue, QueueId, QueueOffset, Topic};

use crate::machine::PutFilters;
use crate::machine::apply::script::{config, delayed, half, pick, pop, put_topic};
use crate::machine::{
    Append, AppendDeadLetter, AppendDelayed, AppendHalf, Attributes, Command, DeleteGroup,
    DeleteTopic, GroupConfig, LiteAction, LiteCommand, LiteStart, NewMessage, Pop, PutGroup,
    PutQuota, PutSetting, PutUser, QueueLocks, Quota, QuotaTarget, Redrive, ResendDeadLetters,
    Setting, SyncLite, dead_letter_topic,
};

/// Their deletions fill the table of tombstones.
pub(crate) const TENANTS: u32 = 2100;
/// A scan takes at least 30 steps an entry. Lookups in deeper trees add less than this.
const MAX_EXTRA_STEPS: u64 = 20 * TENANTS as u64;

const QUEUE: QueueId = QueueId(0);
const DISTANT_FUTURE: u64 = 1 << 42;

/// Whether work scans the data of [`TENANTS`] bystanders, given its steps without and with them.
pub(crate) fn has_grown(steps_alone: u64, steps_crowded: u64) -> bool {
    // Work on many messages has a lookup in a deeper tree for each.
    steps_crowded > steps_alone + steps_alone / 2 + MAX_EXTRA_STEPS
}

/// The name of a tenant's topic, consumer group, client and user, and the id and key of its messages.
pub(crate) fn name(number: u32) -> String {
    format!("tenant-{number}")
}

pub(crate) fn commands(number: u32) -> Vec<Command> {
    let tenant = Tenant(name(number));
    let departed = Tenant(format!("departed-{number}"));

    let parts = [
        tenant.messages(number),
        tenant.consumption(),
        tenant.classic_retry(),
        tenant.dead_letters(),
        tenant.lite_topic(),
        tenant.access(),
        departed.deletions(),
    ];
    parts.concat()
}

/// An encoded message of the tenant with this name.
pub(crate) fn encoded_message(name: &str) -> Bytes {
    let properties = v2::SystemProperties {
        message_id: name.to_owned(),
        keys: vec![name.to_owned()],
        message_type: MessageType::Normal.into(),
        ..Default::default()
    };
    let message = v2::Message {
        topic: Some(v2::Resource { name: name.to_owned(), ..Default::default() }),
        system_properties: Some(Box::new(properties)),
        body: Bytes::from_static(b"body"),
        ..Default::default()
    };
    message.encode_to_vec().into()
}

struct Tenant(String);

impl Tenant {
    fn topic(&self) -> Topic {
        self.0.parse().unwrap()
    }

    fn group(&self) -> ConsumerGroup {
        self.0.parse().unwrap()
    }

    fn client(&self) -> ClientId {
        self.0.parse().unwrap()
    }

    fn message(&self) -> NewMessage {
        let bytes = encoded_message(&self.0);
        NewMessage { tag_hash: 0, key_hashes: Vec::new(), dedupe: None, bytes }
    }

    fn append(&self, message: NewMessage) -> Append {
        Append { topic: self.topic(), queue: QUEUE, messages: vec![message] }
    }

    fn messages(&self, number: u32) -> Vec<Command> {
        let mut config = config(4, 1);
        config.accepts.push(MessageType::Lite);
        // The generator uses lower keys.
        let key = 1000 + number;
        let key_hashes = vec![proto::tag_hash(&self.0)];
        let keyed = NewMessage { key_hashes, dedupe: Some(key.into()), ..self.message() };
        let messages = vec![delayed(DISTANT_FUTURE, self.message())];

        vec![
            put_topic(&self.0, config),
            Command::Append(self.append(keyed)),
            Command::AppendDelayed(AppendDelayed { topic: self.topic(), queue: QUEUE, messages }),
            Command::AppendHalf(AppendHalf { topic: self.topic(), ..half(self.message()) }),
        ]
    }

    fn consumption(&self) -> Vec<Command> {
        let first_message = pop(&self.0, vec![pick(0, 0..1, &[0])]);
        let queues = vec![Queue { topic: self.topic(), id: QUEUE }];
        let filters =
            vec![FilterExpression { r#type: FilterType::Tag.into(), expression: "a".to_owned() }];

        vec![
            Command::Pop(Pop { group: self.group(), topic: self.topic(), ..first_message }),
            Command::LockQueues(QueueLocks { group: self.group(), client: self.client(), queues }),
            Command::PutFilters(PutFilters { group: self.group(), topic: self.topic(), filters }),
        ]
    }

    fn classic_retry(&self) -> Vec<Command> {
        let topic = proto::remoting::retry_topic(&self.group());
        let messages = vec![delayed(DISTANT_FUTURE, self.message())];

        vec![
            put_topic(topic.as_str(), config(1, 1)),
            Command::AppendDelayed(AppendDelayed { topic, queue: QUEUE, messages }),
        ]
    }

    fn dead_letters(&self) -> Vec<Command> {
        let dead_letter = Command::AppendDeadLetter(AppendDeadLetter {
            group: self.group(),
            topic: self.topic(),
            queue: QUEUE,
            attempts: 1,
            message: self.message(),
        });
        let topic = dead_letter_topic(&self.group());
        let offsets = [QueueOffset(1)].into();

        vec![
            dead_letter.clone(),
            dead_letter,
            Command::Redrive(Redrive { topic, queue: QUEUE, from: QueueOffset(0), count: 1 }),
            Command::ResendDeadLetters(ResendDeadLetters { group: self.group(), offsets }),
        ]
    }

    fn lite_topic(&self) -> Vec<Command> {
        let bound = GroupAttributes { bind_topic: Some(self.topic()), ..Default::default() };
        let attributes = Attributes::Group(self.group(), bound);
        let append = self.append(self.message());

        vec![
            Command::Lite(LiteCommand::PutAttributes { version: 1, attributes }),
            Command::Lite(LiteCommand::Append { lite_topic: self.0.parse().unwrap(), append }),
            Command::Lite(LiteCommand::Sync(SyncLite {
                group: self.group(),
                topic: self.topic(),
                client: self.client(),
                action: LiteAction::Add(LiteStart::Committed),
                lite_topics: vec![self.0.parse().unwrap()],
            })),
        ]
    }

    fn access(&self) -> Vec<Command> {
        let quota = Quota { messages_per_second: 1, bytes_per_second: 1 };
        let setting = Setting::Quota(PutQuota { of: QuotaTarget::Topic(self.topic()), quota });
        let record = Record { name: self.0.clone(), version: 1, account: Some(Account::default()) };

        vec![
            Command::PutSetting(PutSetting { version: 1, setting }),
            Command::PutUser(PutUser { record, base_version: 0 }),
        ]
    }

    fn deletions(&self) -> Vec<Command> {
        vec![
            put_topic(&self.0, config(1, 1)),
            Command::Append(self.append(self.message())),
            Command::PutGroup(PutGroup { group: self.group(), config: GroupConfig::default() }),
            Command::DeleteTopic(DeleteTopic { topic: self.topic() }),
            Command::DeleteGroup(DeleteGroup { group: self.group() }),
        ]
    }
}
