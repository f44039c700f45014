//! The topics that this broker group registers with a RocketMQ NameServer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::admin::TopicMove;
use proto::admin::topic_move::Stage;
use proto::queues::is_internal;
use proto::remoting::routes::{
    CLUSTER_SUFFIX, ClusterInfo, INHERIT, READ, REPLY_SUFFIX, TEMPLATE_TOPIC, WRITE, perm,
};
use proto::{Topic, remoting};

use super::old_brokers::{OldBrokers, Presence};
use crate::machine::State;
use crate::operations::Broker;

/// A NameServer keeps a topic that a registration omits. So a deleted one is registered without
/// queues for this long, which outlasts an election.
const TOMBSTONE_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Queues {
    pub(super) read: u32,
    pub(super) write: u32,
    pub(super) perm: u32,
}

pub(super) type Table = BTreeMap<String, Queues>;

/// When each topic was last in the table. Followers keep it too, in case they are elected.
#[derive(Debug, Default)]
pub(super) struct Topics(BTreeMap<String, Instant>);

impl Topics {
    pub(super) fn table(&mut self, broker: &Broker, old: &OldBrokers, info: &ClusterInfo) -> Table {
        let mut table = implicit_topics(broker, old, info);
        let now = Instant::now();
        let mut withheld = Vec::new();
        for topic in broker.view().topic_names() {
            let Some((queues, stage)) = broker.view().read(|state| stored(state, &topic)) else {
                continue;
            };

            // Retries, dead letters and traces are written on every broker.
            let name = remoting::topic_name(topic.as_str());
            let is_shared = is_internal(&topic) || name != topic.as_str();
            let is_imported = !is_shared && old.topics.contains(name);

            let stage = stage.or(is_imported.then_some(Stage::NotStarted));
            match routed(queues, stage, old.presence) {
                Some(queues) => drop(table.insert(name.to_owned(), queues)),
                None => withheld.push(name.to_owned()),
            }
        }

        self.0.extend(table.keys().chain(&withheld).map(|name| (name.clone(), now)));
        self.0.retain(|_, last| now < *last + TOMBSTONE_TIME);
        let deleted = self.0.iter().filter(|(_, last)| **last < now);
        table.extend(deleted.map(|(name, _)| (name.clone(), Queues::default())));
        table
    }
}

/// A topic's own queues, and the stage of its move. `None` if it is static, or was deleted.
fn stored(state: &State, topic: &Topic) -> Option<(Queues, Option<Stage>)> {
    let options = state.catalog.options_of_topic(topic);
    if options.is_some_and(|options| options.static_queues.is_some()) {
        return None;
    }

    let own = state.topic(topic)?.queue_config().counts;
    let queues = Queues { read: own.read, write: own.write, perm: perm(own.permission) };
    let migration = options.and_then(|options| options.migration.as_ref());
    Some((queues, migration.map(TopicMove::stage)))
}

/// A topic's queues in routes. `stage` is `None` if RocketMQ does not have the topic.
fn routed(queues: Queues, stage: Option<Stage>, old: Presence) -> Option<Queues> {
    let Some(stage) = stage.filter(|stage| *stage != Stage::Finished) else { return Some(queues) };
    // Clients keep their last route if a NameServer has none, but would adopt our half of one.
    (old != Presence::Awaited).then(|| Queues {
        // Held queues stay in the route: a broadcasting consumer would resume them at their end.
        read: queues.read.max(queues.write),
        write: queues.write,
        perm: if stage.sends_to_raftmq() { queues.perm } else { queues.perm & !WRITE },
    })
}

/// The topics that clients look up although they are not stored.
fn implicit_topics(broker: &Broker, old: &OldBrokers, info: &ClusterInfo) -> Table {
    let queues = |count, perm| Queues { read: count, write: count, perm };
    let cluster = &broker.replica.effective_config().config.cluster;
    let registered_cluster = format!("{cluster}{CLUSTER_SUFFIX}");
    let name = broker.name().as_str();
    // At least two, since a NameServer refuses a first registration with exactly one topic.
    let mut table = Table::from([
        (registered_cluster.clone(), queues(1, INHERIT)),
        (format!("{registered_cluster}{REPLY_SUFFIX}"), queues(1, READ | WRITE)),
        (name.to_owned(), queues(1, READ | WRITE | INHERIT)),
    ]);

    let mut groups = broker.view().group_names();
    for (_, client) in broker.clients.classic.find(|_| true) {
        groups.extend(client.consumers.iter().filter_map(|member| member.group.parse().ok()));
    }
    let retry_topics = groups.iter().map(|group| remoting::retry_topic(group).to_string());
    table.extend(retry_topics.map(|topic| (topic, queues(1, READ | WRITE))));

    // As in our own routes, only the first broker group creates topics on use.
    let is_first = !info.brokers().any(|(of, other)| of == registered_cluster && other < name);
    let created = broker.catalog.auto_create_queues();
    if old.presence == Presence::Stopped && is_first && created > 0 {
        table.insert(TEMPLATE_TOPIC.to_owned(), queues(created, READ | WRITE | INHERIT));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stage_decides_the_route() {
        let held = Queues { read: 0, write: 4, perm: 6 };
        for (stage, old, expected) in [
            (None, Presence::Awaited, Some((0, 6))),
            (Some(Stage::NotStarted), Presence::Listed, Some((4, 4))),
            (Some(Stage::Announced), Presence::Awaited, None),
            (Some(Stage::Switching), Presence::Listed, Some((4, 4))),
            (Some(Stage::SwitchedHeld), Presence::Stopped, Some((4, 6))),
            (Some(Stage::Finished), Presence::Awaited, Some((0, 6))),
            (Some(Stage::RollingBack), Presence::Listed, Some((4, 6))),
            (Some(Stage::RolledBackHeld), Presence::Listed, Some((4, 4))),
        ] {
            assert_eq!(
                routed(held, stage, old).map(|queues| (queues.read, queues.perm)),
                expected,
                "{stage:?}"
            );
        }
    }
}
