//! The commands of feature level 5: lite topics, and the attributes of topics and consumer groups.

use proto::{
    ClientId, ConsumerGroup, QueueId, Timestamp, Topic,
    lite::{GroupAttributes, LiteTopic, TopicAttributes},
};

use super::{Append, ChangeInvisible};

/// A lite topic is a queue of its parent topic, so delivery, retention and dead letters use the
/// commands of any other queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LiteCommand {
    /// Appends to a lite topic, which is created if it does not exist. The queue of `append` is
    /// ignored. Returns `Outcome::Appended`.
    Append { lite_topic: LiteTopic, append: Append },
    /// Returns `Outcome::LiteSynced`.
    Sync(SyncLite),
    /// Deletes those of `queues` that are empty, or whose last message was stored before
    /// `idle_before`. Returns `Outcome::Done`.
    Expire { topic: Topic, queues: Vec<QueueId>, idle_before: Timestamp },
    /// A [`ChangeInvisible`] after which the delivery does not count as an attempt.
    Suspend(ChangeInvisible),
    /// The higher version wins, as for `PutSetting`. Returns `Outcome::Done`.
    PutAttributes { version: u64, attributes: Attributes },
}

/// All attributes of a topic or a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attributes {
    Topic(Topic, TopicAttributes),
    Group(ConsumerGroup, GroupAttributes),
}

/// Changes the lite topics that a client subscribes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncLite {
    pub group: ConsumerGroup,
    /// The parent topic.
    pub topic: Topic,
    pub client: ClientId,
    pub action: LiteAction,
    /// At most [`proto::lite::MAX_CLIENT_QUOTA`].
    pub lite_topics: Vec<LiteTopic>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteAction {
    /// Subscribes. The start applies to the lite topics that are new to the client, so that a
    /// repeated command does not move the group twice.
    Add(LiteStart),
    Remove,
    /// Replaces all subscriptions of the client. Never takes one over from another client.
    Replace,
    /// Ends all subscriptions of the client.
    Clear,
}

/// Where the consumer group continues in a lite topic. Offsets are clamped to the retained ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteStart {
    /// At its committed offset.
    Committed,
    Offset(u64),
    /// This many messages before its committed offset, or before the end if it has none.
    Back(u64),
    /// At the first message stored at this time or later.
    Time(Timestamp),
}

/// Why a lite topic command was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LiteRejection {
    #[error("the topic's message.type is not LITE")]
    NotLite,
    #[error(
        "the consumer group is not bound to this topic: run updateSubGroup -g GROUP --attributes \
         +lite.bind.topic=TOPIC"
    )]
    NotBound,
    #[error("lite.topic.quota reached: the topic has {max} lite topics in this broker group")]
    TopicQuota { max: u32 },
    #[error("this broker group has reached its limit of {max} lite topics")]
    TooManyTopics { max: usize },
    #[error("lite.sub.client.quota exceeded: a client may subscribe to {max} lite topics")]
    ClientQuota { max: u32 },
    #[error("the consumer group has reached its limit of {max} lite subscriptions")]
    GroupLimit { max: usize },
    #[error("this broker group has reached its limit of {max} lite subscriptions")]
    TooManySubscriptions { max: usize },
}
