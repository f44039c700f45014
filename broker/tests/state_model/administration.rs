//! The model and random steps for deletions, group switches, quotas, retention, expiry and queue
//! removal.

use std::collections::BTreeMap;

use broker_state::machine::{
    CloseQueues, Command, DeleteGroup, DeleteTopic, Expire, GroupConfig, Outcome, PutGroup,
    PutQuota, PutRetention, PutSetting, Quota, QuotaTarget, Rejection, Retention, RetireTopic,
    Setting, SettingKey, SettingKind, State, SwitchGroup,
    base::level::{self, RaiseLevel},
};
use proptest::prelude::*;
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::model::{Model, ProgressKey};
use crate::replica::Replica;
use crate::steps::{Log, QUEUES, Step, group, topic};

/// Admin state other than the settings of topics and groups.
#[derive(Debug, Clone, Default)]
pub(crate) struct Administration {
    /// The first retained offset, where it is not 0.
    pub(crate) mins: BTreeMap<(Topic, QueueId), u64>,
    pub(crate) quotas: BTreeMap<QuotaTarget, Quota>,
    pub(crate) retention: BTreeMap<Topic, Retention>,
    pub(crate) disabled: Vec<ConsumerGroup>,
    /// The versions of versioned settings.
    pub(crate) versions: BTreeMap<SettingKey, u64>,
    /// The version at which each quota was last lifted. It outlives the topic or group.
    pub(crate) lifted: BTreeMap<SettingKey, u64>,
    /// The command that created each topic and group.
    pub(crate) topics_born: BTreeMap<Topic, u64>,
    pub(crate) groups_born: BTreeMap<ConsumerGroup, u64>,
}

impl Model {
    /// The first retained offset of a queue.
    pub(crate) fn min_of(&self, topic: &Topic, queue: QueueId) -> u64 {
        self.administration.mins.get(&(topic.clone(), queue)).copied().unwrap_or(0)
    }

    /// Whether a message that entered a queue is still there.
    pub(crate) fn keeps(&self, topic: &Topic, queue: QueueId, offset: QueueOffset) -> bool {
        queue.0 < self.topics[topic].readable && self.min_of(topic, queue) <= offset.0
    }

    /// Deliveries with a lower id belong to an earlier topic or group.
    pub(crate) fn born(&self, group: &ConsumerGroup, topic: &Topic) -> u64 {
        let born = &self.administration;
        born.topics_born[topic].max(born.groups_born[group])
    }

    /// The lowest valid delivery id.
    pub(crate) fn oldest_delivery(&self, place: &ProgressKey) -> u64 {
        let reset = self.resets.get(place).map_or(0, |reset| reset.id);
        reset.max(self.born(&place.0, &place.1))
    }

    /// Creates the group if needed.
    pub(crate) fn touch_group(&mut self, group: &ConsumerGroup, now: u64) {
        if !self.groups.contains_key(group) {
            self.administration.groups_born.insert(group.clone(), now);
            self.groups.insert(group.clone(), Default::default());
        }
    }

    fn forget(&mut self, gone: impl Fn(&ProgressKey) -> bool) {
        self.next.retain(|place, _| !gone(place));
        self.held.retain(|(place, _), _| !gone(place));
        self.resets.retain(|place, _| !gone(place));
    }

    pub(crate) fn delete_topic(&mut self, c: &DeleteTopic) -> Result<Outcome, Rejection> {
        self.topics.remove(&c.topic).ok_or(Rejection::TopicNotFound)?;
        self.forget(|(_, topic, _)| *topic == c.topic);
        self.keys.retain(|(_, topic, ..)| *topic != c.topic);
        for sent in self.sent.iter_mut().filter(|sent| sent.topic.as_ref() == Some(&c.topic)) {
            sent.topic = None;
        }
        self.origins.retain(|(dlq, _), (topic, _)| ![dlq, topic].contains(&&c.topic));
        self.retries.retain(|(topic, ..), _| *topic != c.topic);
        self.transactions.forget(&c.topic);
        self.orphan_timers(&c.topic);
        self.redriven.retain(|(dlq, _), _| *dlq != c.topic);
        self.administration.mins.retain(|(topic, _), _| *topic != c.topic);
        self.administration.retention.remove(&c.topic);
        self.remove_quota(&QuotaTarget::Topic(c.topic.clone()));
        self.remove_version(SettingKind::Retention, c.topic.as_str());
        self.subscribed.retain(|(_, topic)| *topic != c.topic);
        Ok(Outcome::Done)
    }

    pub(crate) fn delete_group(&mut self, c: &DeleteGroup) -> Result<Outcome, Rejection> {
        self.groups.remove(&c.group).ok_or(Rejection::GroupNotFound)?;
        self.forget(|(group, ..)| *group == c.group);
        self.administration.disabled.retain(|group| *group != c.group);
        self.remove_quota(&QuotaTarget::Group(c.group.clone()));
        self.remove_version(SettingKind::Group, c.group.as_str());
        self.remove_version(SettingKind::Switch, c.group.as_str());
        self.subscribed.retain(|(group, _)| *group != c.group);
        Ok(Outcome::Done)
    }

    pub(crate) fn switch_group(&mut self, now: u64, c: &SwitchGroup) -> Outcome {
        self.touch_group(&c.group, now);
        self.administration.disabled.retain(|group| *group != c.group);
        if !c.enabled {
            self.administration.disabled.push(c.group.clone());
        }
        Outcome::Done
    }

    pub(crate) fn put_quota(&mut self, c: &PutQuota) -> Outcome {
        if c.quota == Quota::default() {
            self.remove_quota(&c.of);
        } else {
            self.administration.quotas.insert(c.of.clone(), c.quota);
        }
        Outcome::Done
    }

    fn remove_quota(&mut self, of: &QuotaTarget) {
        self.administration.quotas.remove(of);
        self.administration.versions.remove(&SettingKey::quota(of));
    }

    fn remove_version(&mut self, kind: SettingKind, name: &str) {
        self.administration.versions.remove(&SettingKey { kind, name: name.to_owned() });
    }

    /// Applies the setting like its standalone command, unless a higher version is stored.
    pub(crate) fn put_setting(&mut self, now: u64, c: &PutSetting) -> Result<Outcome, Rejection> {
        let of = c.setting.of();
        let stored = self.administration.versions.get(&of).copied().unwrap_or(0);
        let lifted = self.administration.lifted.get(&of).copied().unwrap_or(0);
        let current = stored.max(lifted);
        if c.version < current {
            return Err(Rejection::StaleVersion { current });
        }

        match &c.setting {
            Setting::Group(c) => {
                self.touch_group(&c.group, now);
                self.groups.insert(c.group.clone(), c.config.clone());
            }
            Setting::Switch(c) => drop(self.switch_group(now, c)),
            Setting::Quota(put) => {
                self.put_quota(put);
                if put.quota == Quota::default() {
                    if self.has_latest_level {
                        self.administration.lifted.insert(of, c.version);
                    }
                    return Ok(Outcome::Done);
                }
            }
            Setting::Retention(c) => drop(self.put_retention(c)?),
        }
        self.administration.versions.insert(of, c.version);
        Ok(Outcome::Done)
    }

    pub(crate) fn retire_topic(&mut self, c: &RetireTopic) -> Result<Outcome, Rejection> {
        let topic = self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        if topic.config.queues > 0 {
            return Err(Rejection::TopicOpen);
        }
        let held = |queue: &QueueId| {
            topic.queues[queue.0 as usize].len() as u64 - self.min_of(&c.topic, *queue)
        };
        let queues = (0..topic.readable).map(QueueId);
        let messages: u64 =
            queues.filter(|q| !self.is_drained(&c.topic, *q)).map(|q| held(&q)).sum();
        let delayed = self.timers_of(&c.topic);
        let half = self.transactions.of(&c.topic);
        if (messages, delayed, half) != (0, 0, 0) {
            return Err(Rejection::TopicNotDrained { messages, delayed, half });
        }
        self.delete_topic(&DeleteTopic { topic: c.topic.clone() })
    }

    /// Whether the queue is empty, or the topic has subscribed groups and all have consumed it.
    fn is_drained(&self, topic: &Topic, queue: QueueId) -> bool {
        let max = self.topics[topic].queues[queue.0 as usize].len() as u64;
        let mut consumers =
            self.subscribed.iter().filter(|(_, of)| of == topic).map(|(group, _)| group).peekable();
        let consumed = consumers.peek().is_some()
            && consumers.all(|group| {
                let place = (group.clone(), topic.clone(), queue);
                self.next.get(&place).copied().unwrap_or(0) == max
                    && self.held_in(&place).next().is_none()
            });
        self.min_of(topic, queue) == max || consumed
    }

    pub(crate) fn put_retention(&mut self, c: &PutRetention) -> Result<Outcome, Rejection> {
        self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        self.administration.retention.insert(c.topic.clone(), c.retention);
        Ok(Outcome::Done)
    }

    pub(crate) fn expire(&mut self, c: &Expire) -> Result<Outcome, Rejection> {
        let topic = self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        let queues = topic.readable;
        let queue = topic.queues[..queues as usize].get(c.queue.0 as usize);
        let max = queue.ok_or(Rejection::QueueNotFound { queues })?.len() as u64;
        let to = c.to.0.min(max);
        if self.min_of(&c.topic, c.queue) < to {
            let here = |(_, topic, queue): &ProgressKey| (topic, queue) == (&c.topic, &c.queue);
            self.held.retain(|(place, offset), _| !here(place) || to <= *offset);
            for (_, next) in self.next.iter_mut().filter(|(place, _)| here(place)) {
                *next = to.max(*next);
            }
            self.administration.mins.insert((c.topic.clone(), c.queue), to);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn close_queues(&mut self, c: &CloseQueues) -> Result<Outcome, Rejection> {
        self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        self.close_drained(&c.topic);
        Ok(Outcome::Done)
    }

    pub(crate) fn close_drained(&mut self, topic: &Topic) {
        loop {
            let known = &self.topics[topic];
            if known.readable == known.config.queues.max(1) {
                return;
            }
            let last = QueueId(known.readable - 1);
            let max = known.queues[last.0 as usize].len() as u64;
            if !self.is_drained(topic, last) {
                return;
            }
            self.administration.mins.insert((topic.clone(), last), max);
            self.topics.get_mut(topic).unwrap().readable -= 1;
        }
    }
}

pub(crate) fn step(
    groups: BoxedStrategy<usize>,
    topics: BoxedStrategy<usize>,
) -> impl Strategy<Value = Step> {
    let small = || prop::sample::select(vec![0_u64, 0, 5, 9]);
    let quota = (small(), small()).prop_map(|(messages_per_second, bytes_per_second)| Quota {
        messages_per_second,
        bytes_per_second,
    });
    let of = prop_oneof![
        topics.clone().prop_map(|t| QuotaTarget::Topic(topic(t))),
        groups.clone().prop_map(|g| QuotaTarget::Group(group(g))),
        Just(QuotaTarget::Client("alpha".parse().unwrap())),
    ];
    let setting = prop_oneof![
        (groups.clone(), 1..9_u32).prop_map(|(g, max_attempts)| {
            let config = GroupConfig { max_attempts, ..GroupConfig::default() };
            Setting::Group(PutGroup { group: group(g), config })
        }),
        (groups.clone(), prop::bool::weighted(0.8))
            .prop_map(|(g, enabled)| Setting::Switch(SwitchGroup { group: group(g), enabled })),
        (of.clone(), quota.clone()).prop_map(|(of, quota)| Setting::Quota(PutQuota { of, quota })),
        (topics.clone(), small()).prop_map(|(t, ms)| {
            let retention = Retention { ms, bytes: 0 };
            Setting::Retention(PutRetention { topic: topic(t), retention })
        }),
    ];
    let versioned = (1..6_u64, setting)
        .prop_map(|(version, setting)| Command::PutSetting(PutSetting { version, setting }));
    let command = prop_oneof![
        1 => topics.clone().prop_map(|t| Command::DeleteTopic(DeleteTopic { topic: topic(t) })),
        1 => groups.clone().prop_map(|g| Command::DeleteGroup(DeleteGroup { group: group(g) })),
        1 => (groups, prop::bool::weighted(0.8)).prop_map(|(g, enabled)| {
            Command::SwitchGroup(SwitchGroup { group: group(g), enabled })
        }),
        1 => (of, quota).prop_map(|(of, quota)| Command::PutQuota(PutQuota { of, quota })),
        1 => (topics.clone(), small(), small()).prop_map(|(t, ms, bytes)| {
            let retention = Retention { ms, bytes };
            Command::PutRetention(PutRetention { topic: topic(t), retention })
        }),
        2 => (topics.clone(), 0..QUEUES, 0..12_u64).prop_map(|(t, queue, to)| {
            let queue = QueueId(queue);
            let to = QueueOffset(to);
            Command::Expire(Expire { topic: topic(t), queue, to })
        }),
        1 => topics.clone().prop_map(|t| Command::CloseQueues(CloseQueues { topic: topic(t) })),
        1 => topics.prop_map(|t| Command::RetireTopic(RetireTopic { topic: topic(t) })),
    ];
    prop_oneof![5 => command, 3 => versioned].prop_map(Step::Administer)
}

/// Checks that the state returns the settings that the model has.
pub(crate) fn check(state: &State, model: &Model) {
    let quotas: Vec<_> = state.quotas().collect();
    assert_eq!(quotas, model.administration.quotas.iter().collect::<Vec<_>>());
    for (of, version) in &model.administration.versions {
        assert_eq!(state.setting_version(of), *version, "{of:?}");
    }
    for (name, expected) in &model.topics {
        let topic = state.topic(name).unwrap();
        assert_eq!(topic.readable(), expected.readable);
        let retention = model.administration.retention.get(name).copied().unwrap_or_default();
        assert_eq!(topic.retention(), retention);
    }
}

/// Random logs seldom have this sequence.
#[test]
fn a_quota_older_than_its_lifting_is_refused_at_the_latest_level() {
    let put = |version, messages_per_second| {
        let quota = Quota { messages_per_second, bytes_per_second: 0 };
        let setting = Setting::Quota(PutQuota { of: QuotaTarget::Topic(topic(0)), quota });
        Step::Administer(Command::PutSetting(PutSetting { version, setting }))
    };
    let raise = Step::Administer(Command::RaiseLevel(RaiseLevel { level: level::LEVEL }));
    let log = Log::of(&[vec![put(3, 0), put(1, 5), raise, put(3, 0), put(1, 5)]]);

    let outcomes = log.outcomes.last().unwrap();
    assert_eq!(outcomes[1], Outcome::Done);
    assert_eq!(outcomes[4], Outcome::Rejected(Rejection::StaleVersion { current: 3 }));

    let mut replica = Replica::in_memory(&log);
    replica.run(&[]);
    replica.check_views();
}
