//! RocketMQ's own brokers, as one of its NameServers lists them over time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::remoting::Frame;
use proto::remoting::client::{Connection, Error};
use proto::remoting::routes::ClusterInfo;
use serde::Deserialize;

const GET_TOPICS_BY_CLUSTER: i32 = 224;
/// RocketMQ's brokers register every 30 s. One that is missing for longer has stopped.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// None is listed, but the NameServer may have just restarted.
    #[default]
    Awaited,
    Listed,
    Stopped,
}

#[derive(Debug, Default)]
pub(super) struct OldBrokers {
    pub(super) presence: Presence,
    /// Their topics, including those of a broker that is down.
    pub(super) topics: BTreeSet<String>,
    /// Every broker that was ever listed.
    pub(super) names: BTreeSet<String>,
    missing_since: Option<Instant>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TopicList {
    topic_list: Vec<String>,
}

impl OldBrokers {
    pub(super) fn observe(&mut self, info: &ClusterInfo, now: Instant) {
        self.names.extend(info.rocketmq_brokers().map(|(_, name)| name.to_owned()));
        // Only masters register topics.
        if info.rocketmq_brokers().any(|(_, name)| info.address(name, 0).is_some()) {
            self.presence = Presence::Listed;
            self.missing_since = None;
        } else if now < *self.missing_since.get_or_insert(now) + REGISTRATION_TIMEOUT {
            self.presence = Presence::Awaited;
        } else {
            self.presence = Presence::Stopped;
        }
    }

    pub(super) async fn read_topics(
        &mut self,
        name_server: &mut Connection,
        info: &ClusterInfo,
    ) -> Result<(), Error> {
        let mut topics = BTreeSet::new();
        for cluster in BTreeSet::from_iter(info.rocketmq_brokers().map(|(cluster, _)| cluster)) {
            let request = Frame::new(GET_TOPICS_BY_CLUSTER).with("cluster", cluster);
            topics.extend(name_server.query::<TopicList>(request).await?.topic_list);
        }
        if self.names.iter().all(|name| info.address(name, 0).is_some()) {
            self.topics.clear();
        }
        self.topics.append(&mut topics);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proto::remoting::json;

    use super::*;

    #[test]
    fn brokers_count_as_stopped_only_after_they_missed_a_registration() {
        let mut old = OldBrokers::default();
        let start = Instant::now();
        for (seconds, cluster, id, expected) in [
            (0, "c-raftmq", 0, Presence::Awaited),
            (30, "c", 0, Presence::Listed),
            (100, "c", 1, Presence::Awaited),
            (135, "c-raftmq", 0, Presence::Awaited),
            (140, "c-raftmq", 0, Presence::Stopped),
            (141, "c", 0, Presence::Listed),
        ] {
            let info = format!(
                "{{brokerAddrTable:{{b:{{brokerAddrs:{{{id}:'h:1'}}}}}},clusterAddrTable:{{'{cluster}':['b']}}}}"
            );
            old.observe(
                &json::parse(info.as_bytes()).unwrap(),
                start + Duration::from_secs(seconds),
            );
            assert_eq!(old.presence, expected, "after {seconds} s");
        }
    }
}
