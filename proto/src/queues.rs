//! The read and write queue counts of a topic on one broker group, and the conditions for removing
//! it.

use std::{fmt, time::Duration};

use crate::{
    Topic,
    admin::{
        Pending, QueueConfig, RetentionHold, TopicMove, TopicOptions, pending::Kind,
        topic_move::Stage,
    },
    remoting::retrying_group,
    v2::Permission,
};

/// How long a closed queue still accepts sends. Clients cache a route for 30 s, and may miss a
/// refresh.
pub const STALE_ROUTE: Duration = Duration::from_secs(60);

/// Subscriptions in one `AddSubscriptions` request.
pub const SUBSCRIPTIONS_PER_REQUEST: usize = 1024;

/// Whether a permission allows receiving.
#[must_use]
pub fn can_read(permission: Permission) -> bool {
    matches!(permission, Permission::Read | Permission::ReadWrite)
}

/// Whether a permission allows sending.
#[must_use]
pub fn can_write(permission: Permission) -> bool {
    matches!(permission, Permission::Write | Permission::ReadWrite)
}

/// The permission that allows exactly these.
#[must_use]
pub fn permission(read: bool, write: bool) -> Permission {
    match (read, write) {
        (true, true) => Permission::ReadWrite,
        (true, false) => Permission::Read,
        (false, true) => Permission::Write,
        (false, false) => Permission::None,
    }
}

/// The read count after a change that names only a write count. Surplus queues stay readable, and
/// queues that were held back stay so.
#[must_use]
pub fn read_count_after(read: u32, write: u32, new_write: u32) -> u32 {
    if read < write { read } else { read.max(new_write) }
}

/// Whether each broker group creates this topic by itself: a retry or dead-letter topic.
#[must_use]
pub fn is_internal(topic: &Topic) -> bool {
    topic.is_dead_letters() || retrying_group(topic).is_some()
}

impl RetentionHold {
    /// Whether `mqadmin forgetTopic` is the way to give the messages up. A consumer group that is
    /// running, or that owns the topic, skips or discards them instead.
    #[must_use]
    pub fn can_be_forgotten(&self) -> bool {
        !self.has_members && crate::name::owning_group(&self.topic) != Some(self.group.as_str())
    }

    /// The arguments of `mqadmin` that give the messages up.
    #[must_use]
    pub fn command_to_give_up(&self) -> String {
        let Self { group, topic, .. } = self;
        if self.is_dead_letters {
            format!("discardDeadLetters -g {group}")
        } else if self.can_be_forgotten() {
            format!("forgetTopic -g {group} -t {topic}")
        } else {
            format!("skipAccumulatedMessage -g {group} -t {topic}")
        }
    }
}

impl TopicOptions {
    /// These options with those that are present in `changes`. Defaults are left out, so that equal
    /// options have one encoding.
    #[must_use]
    pub fn changed(self, changes: Self) -> Self {
        fn pick<T: Default + PartialEq>(new: Option<T>, old: Option<T>) -> Option<T> {
            new.or(old).filter(|value| *value != T::default())
        }
        Self {
            order: pick(changes.order, self.order),
            order_conf: pick(changes.order_conf, self.order_conf),
            sys_flag: pick(changes.sys_flag, self.sys_flag),
            multi_tag: pick(changes.multi_tag, self.multi_tag),
            write_wiped: pick(changes.write_wiped, self.write_wiped),
            static_queues: pick(changes.static_queues, self.static_queues),
            migration: pick(changes.migration, self.migration),
            local_time_ms: pick(changes.local_time_ms, self.local_time_ms),
            trace: pick(changes.trace, self.trace),
            expire_unread: pick(changes.expire_unread, self.expire_unread),
        }
    }
}

impl Stage {
    /// Whether RocketMQ's NameServers route sends to RaftMQ in this stage of a move.
    #[must_use]
    pub fn sends_to_raftmq(self) -> bool {
        (Self::SwitchedHeld..=Self::RollingBack).contains(&self)
    }
}

impl TopicMove {
    /// Whether new messages are held back from consumers in its stage.
    #[must_use]
    pub fn is_in_hold_stage(&self) -> bool {
        use Stage::{RolledBackHeld, RollingBack, SwitchedHeld, Switching};
        self.ordered
            && matches!(self.stage(), Switching | SwitchedHeld | RollingBack | RolledBackHeld)
    }
}

impl QueueConfig {
    /// [`QueueConfig::permission`] as its enum.
    #[must_use]
    pub fn allowed(&self) -> Permission {
        Permission::try_from(self.permission).unwrap_or_default()
    }
}

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, count, .. } = self;
        let topic = self.topic.parse::<Topic>().ok();
        let is_retry = topic.as_ref().and_then(retrying_group).is_some();
        match self.kind() {
            Kind::WritableQueues => write!(f, "{count} queues are still writable"),
            Kind::Unconsumed if topic.is_some_and(|topic| topic.is_dead_letters()) => {
                write!(f, "{count} dead letters are neither redriven nor consumed")
            }
            Kind::Unconsumed | Kind::Delayed if is_retry => {
                write!(f, "{count} retries are pending")
            }
            Kind::Unconsumed if group.is_empty() => {
                write!(f, "{count} messages are unconsumed, and no consumer group reads the topic")
            }
            Kind::Unconsumed => write!(f, "{count} messages are unconsumed by group {group}"),
            Kind::Delayed => write!(f, "{count} delayed messages are not due yet"),
            Kind::Half => write!(f, "{count} half messages are unresolved"),
            Kind::Unpulled => {
                write!(f, "{count} messages were not pulled by a broadcasting member of {group}")
            }
            Kind::StaleRoutes => {
                write!(f, "classic producers may use the old route for another {count} s")
            }
            Kind::DedupKeys => {
                write!(f, "keys stay in the deduplication window for another {count} s")
            }
            Kind::Retained => write!(f, "{count} messages can still be replayed"),
            Kind::Unspecified => write!(f, "{count} items of an unknown kind"),
        }
    }
}
