//! Commands for versioned settings that several broker groups share.

use super::groups::{PutGroup, SwitchGroup};
use super::quotas::{PutQuota, QuotaTarget};
use super::retention::PutRetention;
use crate::machine::base::layout;

/// Changes a versioned setting. Returns `Outcome::Done`.
///
/// The admin client sends the same value and version to every broker group. The higher version
/// wins, so a delayed call cannot undo a newer one. Repeating a call changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutSetting {
    pub version: u64,
    pub setting: Setting,
}

layout!(struct PutSetting { version, setting });

/// Changes a broker setting at run time, on all replicas. Returns `Outcome::Done`.
///
/// Keys and values are opaque to the state: each replica overlays them on its own configuration.
/// Versions work as for [`PutSetting`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutLiveSetting {
    pub version: u64,
    /// As in the configuration file. At most [`PutLiveSetting::MAX_BYTES`], like the value.
    pub key: String,
    /// `None` removes the override, so each node uses its own configuration.
    pub value: Option<String>,
}

layout!(struct PutLiveSetting { version, key, value });

impl PutLiveSetting {
    /// Maximum size of a key or a value.
    pub const MAX_BYTES: usize = 1024;
}

/// A versioned setting with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Setting {
    Group(PutGroup),
    Switch(SwitchGroup),
    Quota(PutQuota),
    Retention(PutRetention),
}

// Each number is the tag that the setting has as a command of its own.
layout! {
    enum Setting as "setting" {
        2 => Group(command),
        62 => Switch(command),
        63 => Quota(command),
        64 => Retention(command),
    }
}

impl Setting {
    /// The key under which the setting's version is stored.
    #[must_use]
    pub fn of(&self) -> SettingKey {
        match self {
            Self::Group(c) => SettingKey { kind: SettingKind::Group, name: c.group.to_string() },
            Self::Switch(c) => SettingKey { kind: SettingKind::Switch, name: c.group.to_string() },
            Self::Quota(c) => SettingKey::quota(&c.of),
            Self::Retention(c) => {
                SettingKey { kind: SettingKind::Retention, name: c.topic.to_string() }
            }
        }
    }
}

/// Identifies a versioned setting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SettingKey {
    pub kind: SettingKind,
    /// The name of the topic, consumer group, client or user.
    pub name: String,
}

impl SettingKey {
    /// The quota of a topic, a consumer group, a client or a user.
    #[must_use]
    pub fn quota(of: &QuotaTarget) -> Self {
        match of {
            QuotaTarget::Topic(topic) => {
                Self { kind: SettingKind::TopicQuota, name: topic.to_string() }
            }
            QuotaTarget::Group(group) => {
                Self { kind: SettingKind::GroupQuota, name: group.to_string() }
            }
            QuotaTarget::Client(client) => {
                Self { kind: SettingKind::ClientQuota, name: client.to_string() }
            }
            QuotaTarget::User(user) => Self { kind: SettingKind::UserQuota, name: user.clone() },
        }
    }
}

/// Kinds of settings that have a version. The numbers are persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SettingKind {
    Group = 0,
    Switch = 1,
    TopicQuota = 2,
    GroupQuota = 3,
    ClientQuota = 4,
    Retention = 5,
    UserQuota = 6,
}

impl SettingKind {
    /// Every kind, by number.
    pub const ALL: [Self; 7] = [
        Self::Group,
        Self::Switch,
        Self::TopicQuota,
        Self::GroupQuota,
        Self::ClientQuota,
        Self::Retention,
        Self::UserQuota,
    ];

    /// The kind with this number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}
