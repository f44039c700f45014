//! Merges the responses of several leaders. No I/O.

use std::collections::BTreeMap;

use proto::{
    BrokerName,
    admin::{
        Connection, Error, GroupConfig, QueueInfo, QueueProgress, Quota, TopicInfo, error::Fate,
    },
    queues::is_internal,
};

use crate::directory::table::REBUILT_VERSION;

/// The leaders' responses to one call, split into successes and failures.
pub(super) struct Responses<T> {
    pub(super) succeeded: Vec<T>,
    succeeded_on: Vec<BrokerName>,
    failed: Vec<(BrokerName, Error)>,
}

impl<T> Responses<T> {
    /// Splits responses by the error that `error` extracts from each.
    pub(super) fn of(
        responses: Vec<(BrokerName, Result<T, Error>)>,
        error: impl Fn(&mut T) -> Option<Error>,
    ) -> Self {
        let mut sorted =
            Self { succeeded: Vec::new(), succeeded_on: Vec::new(), failed: Vec::new() };
        for (name, response) in responses {
            match response {
                Ok(mut response) => match error(&mut response) {
                    None => {
                        sorted.succeeded.push(response);
                        sorted.succeeded_on.push(name);
                    }
                    Some(error) => sorted.failed.push((name, error)),
                },
                Err(error) => sorted.failed.push((name, error)),
            }
        }
        sorted
    }

    /// All failures combined into one error, with the worst outcome.
    pub(super) fn error(&self) -> Option<Error> {
        all(&self.failed, &[])
    }

    /// The same for a change: the error also names the broker groups that have applied it.
    pub(super) fn error_of_change(&self) -> Option<Error> {
        all(&self.failed, &self.succeeded_on)
    }

    pub(super) fn has_rejection(&self) -> bool {
        self.failed.iter().any(|(_, error)| error.fate() == Fate::Rejected)
    }

    /// Like [`Self::error`], but ignores rejections if any group succeeded: not every broker group
    /// has every topic and consumer group.
    pub(super) fn error_unless_known(&self) -> Option<Error> {
        if self.succeeded.is_empty() {
            return self.error();
        }
        let rejected = i32::from(Fate::Rejected);
        let rest: Vec<_> =
            self.failed.iter().filter(|(_, error)| error.fate != rejected).cloned().collect();
        all(&rest, &[])
    }
}

fn all(failed: &[(BrokerName, Error)], done_on: &[BrokerName]) -> Option<Error> {
    let failed = failed.iter().map(|(name, error)| (name.as_str(), error));
    Error::of_brokers(failed, done_on.iter().map(ToString::to_string).collect())
}

/// The highest version of each topic and of its retention, sorted by name. The queue count is that
/// of a writable group.
pub(super) fn topics(lists: impl IntoIterator<Item = TopicInfo>) -> Vec<TopicInfo> {
    let mut merged: BTreeMap<String, TopicInfo> = BTreeMap::new();
    for info in lists {
        let name = info.config.as_ref().map_or("", |config| &config.topic).to_owned();
        match merged.get_mut(&name) {
            None => drop(merged.insert(name, info)),
            Some(known) => *known = newer_topic(known, &info),
        }
    }
    for info in merged.values_mut() {
        let largest = info.placement.iter().map(|place| place.queues).max();
        if let (Some(config), Some(largest)) = (&mut info.config, largest)
            && config.queues == 0
        {
            config.queues = largest;
        }
    }
    merged.into_values().collect()
}

fn newer_topic(a: &TopicInfo, b: &TopicInfo) -> TopicInfo {
    let mut newer = if b.version > a.version { b.clone() } else { a.clone() };
    let kept = if b.retention_version > a.retention_version { b } else { a };
    newer.retention_ms = kept.retention_ms;
    newer.retention_bytes = kept.retention_bytes;
    newer.retention_version = kept.retention_version;
    // Each broker group creates its retry and dead-letter topics, and rebuilds topics, by itself.
    let name = newer.config.as_ref().and_then(|config| config.topic.parse().ok());
    if name.is_some_and(|name| is_internal(&name)) || newer.version == REBUILT_VERSION {
        for place in a.placement.iter().chain(&b.placement) {
            if newer.placement.iter().all(|known| known.broker_name != place.broker_name) {
                newer.placement.push(place.clone());
            }
        }
        newer.placement.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
    }
    newer
}

/// The highest version of each consumer group's settings, sorted by name.
pub(super) fn groups(lists: impl IntoIterator<Item = GroupConfig>) -> Vec<GroupConfig> {
    let mut merged: BTreeMap<String, GroupConfig> = BTreeMap::new();
    for config in lists {
        match merged.get_mut(&config.group) {
            None => drop(merged.insert(config.group.clone(), config)),
            Some(known) => *known = newer_group(known, &config),
        }
    }
    merged.into_values().collect()
}

fn newer_group(a: &GroupConfig, b: &GroupConfig) -> GroupConfig {
    let mut newer = if b.version > a.version { b.clone() } else { a.clone() };
    let switched = if b.switch_version > a.switch_version { b } else { a };
    newer.disabled = switched.disabled;
    newer.switch_version = switched.switch_version;
    newer
}

/// The highest version of each quota, sorted by kind and name.
pub(super) fn quotas(lists: impl IntoIterator<Item = Quota>) -> Vec<Quota> {
    let mut merged: BTreeMap<(i32, String), Quota> = BTreeMap::new();
    for quota in lists {
        let key = (quota.kind, quota.name.clone());
        if merged.get(&key).is_none_or(|known| known.version < quota.version) {
            merged.insert(key, quota);
        }
    }
    merged.into_values().collect()
}

/// Sorted by broker name and queue.
pub(super) fn queues(lists: impl IntoIterator<Item = QueueInfo>) -> Vec<QueueInfo> {
    let mut merged: Vec<_> = lists.into_iter().collect();
    merged.sort_by(|a, b| (&a.broker_name, a.queue_id).cmp(&(&b.broker_name, b.queue_id)));
    merged
}

/// Sorted by topic, broker name and queue.
pub(super) fn progress(lists: impl IntoIterator<Item = QueueProgress>) -> Vec<QueueProgress> {
    let mut merged: Vec<_> = lists.into_iter().collect();
    merged.sort_by(|a, b| {
        (&a.topic, &a.broker_name, a.queue_id).cmp(&(&b.topic, &b.broker_name, b.queue_id))
    });
    merged
}

/// The most recently seen entry of each client and consumer group. Every leader lists every client.
pub(super) fn connections(lists: impl IntoIterator<Item = Connection>) -> Vec<Connection> {
    let mut merged: BTreeMap<(String, String, i32), Connection> = BTreeMap::new();
    for connection in lists {
        let key = (connection.group.clone(), connection.client_id.clone(), connection.client_type);
        let known = merged.get(&key);
        if known.is_none_or(|known| connection.last_seen_ms_ago < known.last_seen_ms_ago) {
            merged.insert(key, connection);
        }
    }
    merged.into_values().collect()
}

#[cfg(test)]
mod tests {
    use proto::admin::{Placement, TopicConfig, error::Cause};

    use super::*;

    fn name(text: &str) -> BrokerName {
        text.parse().expect("valid")
    }

    fn error(fate: Fate) -> Error {
        Error { fate: fate.into(), message: format!("{fate:?}"), ..Default::default() }
    }

    fn responses(list: &[(&str, Option<Fate>)]) -> Responses<()> {
        let responses = list
            .iter()
            .map(|(broker, fate)| (name(broker), fate.map_or(Ok(()), |fate| Err(error(fate)))));
        Responses::of(responses.collect(), |()| None)
    }

    #[test]
    fn the_worst_fate_counts_and_every_group_is_named() {
        let mixed = responses(&[
            ("a", Some(Fate::Rejected)),
            ("b", None),
            ("c", Some(Fate::Unknown)),
            ("d", Some(Fate::NotDone)),
        ]);
        let error = mixed.error().expect("three are bad");
        assert_eq!(error.fate(), Fate::Unknown);
        assert_eq!(error.message, "a: Rejected; c: Unknown; d: NotDone");
    }

    #[test]
    fn a_failed_change_says_what_each_broker_group_did() {
        let partly =
            responses(&[("a", None), ("b", Some(Fate::NotDone)), ("c", Some(Fate::Unknown))]);
        let error = partly.error_of_change().expect("two are bad");

        assert_eq!(error.done_on, ["a"]);
        assert_eq!(error.message, "done on a; not done on b: NotDone; unknown on c: Unknown");
    }

    #[test]
    fn the_cause_is_that_of_the_worst_fate() {
        let missing = Error { cause: Cause::TopicNotFound.into(), ..error(Fate::Rejected) };
        let beside = |other| {
            all(&[(name("a"), error(other)), (name("b"), missing.clone())], &[])
                .expect("bad")
                .cause()
        };
        assert_eq!(beside(Fate::Rejected), Cause::TopicNotFound);
        assert_eq!(beside(Fate::NotDone), Cause::Unspecified);
    }

    #[test]
    fn what_one_group_knows_the_others_need_not() {
        let known = responses(&[("a", None), ("b", Some(Fate::Rejected))]);
        assert_eq!(known.error_unless_known(), None);
        let nowhere = responses(&[("a", Some(Fate::Rejected)), ("b", Some(Fate::Rejected))]);
        assert_eq!(nowhere.error_unless_known().expect("bad").fate(), Fate::Rejected);
        let partly = responses(&[("a", None), ("b", Some(Fate::NotDone))]);
        assert_eq!(partly.error_unless_known().expect("bad").fate(), Fate::NotDone);
    }

    #[test]
    fn the_higher_version_of_a_topic_is_listed_once() {
        let info = |topic: &str, version| TopicInfo {
            config: Some(TopicConfig { topic: topic.into(), ..Default::default() }),
            placement: Vec::new(),
            version,
            ..Default::default()
        };
        let merged = topics([info("b", 1), info("a", 2), info("b", 3)]);
        let listed: Vec<_> = merged
            .iter()
            .map(|info| (info.config.as_ref().expect("set").topic.as_str(), info.version))
            .collect();
        assert_eq!(listed, [("a", 2), ("b", 3)]);
    }

    #[test]
    fn the_higher_version_of_each_setting_is_told() {
        let group = |version, fifo, switch_version, disabled| GroupConfig {
            version,
            fifo,
            switch_version,
            disabled,
            ..Default::default()
        };
        let merged = groups([group(5, true, 1, false), group(4, false, 3, true)]);
        assert_eq!(merged, [group(5, true, 3, true)]);
        let topic = |version, retention_ms, retention_version| TopicInfo {
            version,
            retention_ms,
            retention_version,
            ..Default::default()
        };
        assert_eq!(topics([topic(2, 10, 1), topic(1, 20, 2)]), [topic(2, 20, 2)]);
        let quota = |version| Quota { version, messages_per_second: version, ..Default::default() };
        assert_eq!(quotas([quota(2), quota(3), quota(1)]), [quota(3)]);
    }

    #[test]
    fn the_number_of_queues_is_that_of_an_open_group() {
        let config = TopicConfig { queues: 0, ..Default::default() };
        let place = |name: &str, queues| Placement { broker_name: name.into(), queues };
        let placement = vec![place("a", 8), place("b", 0)];
        let merged = topics([TopicInfo { config: Some(config), placement, ..Default::default() }]);
        assert_eq!(merged[0].config.as_ref().map(|config| config.queues), Some(8));
    }

    #[test]
    fn a_client_is_listed_once_with_its_latest_sign_of_life() {
        let connection = |client: &str, ago| Connection {
            client_id: client.into(),
            last_seen_ms_ago: ago,
            ..Default::default()
        };
        let merged = connections([connection("x", 500), connection("x", 20), connection("a", 1)]);
        let listed: Vec<_> =
            merged.iter().map(|c| (c.client_id.as_str(), c.last_seen_ms_ago)).collect();
        assert_eq!(listed, [("a", 1), ("x", 20)]);
    }
}
