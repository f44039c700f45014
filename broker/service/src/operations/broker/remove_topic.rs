//! Removes a topic from this broker group, or lists the pending work that a removal would lose.

use std::{collections::BTreeMap, time::Instant};

use proto::admin::pending::Kind;
use proto::admin::{ListPendingResponse, Pending};
use proto::queues::{self, STALE_ROUTE};
use proto::remoting::retrying_group;
use proto::{Queue, QueueId, Timestamp, Topic};

use super::Broker;
use crate::machine::{Command, Rejection, RemoveDrainedTopic, Undrained};
use crate::replica::Error;

impl Broker {
    /// Removes the topic with everything in it.
    pub(crate) async fn drop_topic(&self, topic: Topic, deadline: Instant) -> Result<(), Error> {
        let deletion = self.catalog.delete_topic(topic.clone(), deadline);
        self.offsets.deleting_topic(&topic, deletion, deadline).await
    }

    /// The topic must be closed here, unless it is internal, and must have no pending work.
    pub(crate) async fn remove_drained_topic(
        &self,
        topic: Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.await_clients_and_state(deadline).await?;
        let pending = self.pending_of(&topic);
        if pending.iter().any(|work| work.kind() == Kind::WritableQueues) {
            return Err(Error::Rejected(Rejection::TopicOpen));
        }
        if !pending.is_empty() {
            return Err(Error::NotDrained(pending));
        }
        // The command checks again, since a send or a new consumer group may come first.
        let command =
            Command::RemoveDrainedTopic(RemoveDrainedTopic { topic: topic.clone() }).encode();
        let removal = async { self.replica.submit(command, deadline).await.map(drop) };
        self.offsets.deleting_topic(&topic, removal, deadline).await?;
        tracing::info!(%topic, "topic retired from this broker group");
        Ok(())
    }

    /// The pending work and the history that removing every topic would lose.
    pub(crate) async fn list_pending(
        &self,
        deadline: Instant,
    ) -> Result<ListPendingResponse, Error> {
        self.await_clients_and_state(deadline).await?;
        let mut response = ListPendingResponse::default();
        for topic in self.view.topic_names() {
            response.pending.extend(self.pending_of(&topic));
            response.history.extend(self.history_of(&topic));
            tokio::task::coop::consume_budget().await;
        }
        Ok(response)
    }

    /// The retained messages. Nothing is replayed from a retry topic.
    fn history_of(&self, topic: &Topic) -> Option<Pending> {
        let history = Pending {
            topic: topic.to_string(),
            kind: Kind::Retained.into(),
            count: self.view.read(|state| {
                let known = state.topic(topic)?;
                let ranges = known.queues_from(QueueId(0)).filter_map(|queue| known.offsets(queue));
                Some(ranges.map(|range| range.end.0 - range.start.0).sum())
            })?,
            ..Default::default()
        };
        (history.count > 0 && retrying_group(topic).is_none()).then_some(history)
    }

    /// A new leader must first learn of the connected clients.
    async fn await_clients_and_state(&self, deadline: Instant) -> Result<(), Error> {
        self.clients.await_announcements().await?;
        self.replica.catch_up(deadline).await
    }

    fn pending_of(&self, topic: &Topic) -> Vec<Pending> {
        let found = self.view.read(|state| {
            Some((state.undrained_of(topic)?, state.topic(topic)?.queue_config().closed))
        });
        let Some((Undrained { writable, unconsumed, delayed, half }, closed)) = found else {
            return Vec::new();
        };
        let mut counts = vec![(Kind::WritableQueues, String::new(), writable.into())];
        counts.extend(unconsumed.into_iter().map(|(group, count)| {
            (Kind::Unconsumed, group.map(|group| group.to_string()).unwrap_or_default(), count)
        }));
        counts.extend([(Kind::Delayed, String::new(), delayed), (Kind::Half, String::new(), half)]);
        if writable == 0 && !queues::is_internal(topic) {
            let unpulled = self.unpulled(topic, closed).into_iter();
            counts.extend(unpulled.map(|(group, count)| (Kind::Unpulled, group, count)));
            // The keys' new owners look for them here.
            let now = self.view.now();
            let keys = self.view.read(|state| state.keys_remain(topic, now));
            counts.push((
                Kind::DedupKeys,
                String::new(),
                proto::clock::millis(keys).div_ceil(1000),
            ));
            // Access points choose the broker group for gRPC sends, so only classic routes go stale.
            let has_producers = self.clients.classic.has_producers();
            if has_producers || self.clients.classic_traffic.has_recent_sends() {
                let left = closed.plus(STALE_ROUTE).since(self.view.now());
                let seconds = proto::clock::millis(left).div_ceil(1000);
                counts.push((Kind::StaleRoutes, String::new(), seconds));
            }
        }
        let to_wire = |(kind, group, count): (Kind, String, u64)| Pending {
            topic: topic.to_string(),
            kind: kind.into(),
            group,
            count,
        };
        counts.into_iter().filter(|(.., count)| *count > 0).map(to_wire).collect()
    }

    /// For each broadcasting group, the messages that its slowest connected member has not pulled.
    fn unpulled(&self, topic: &Topic, closed: Timestamp) -> BTreeMap<String, u64> {
        let queues = self.view.queue_ends(topic);

        let mut most = BTreeMap::<_, u64>::new();
        for member in self.clients.classic.broadcasters(topic) {
            let group = &member.consumer().group;
            let left = queues.iter().map(|&(id, start, end)| {
                let queue = Queue { topic: topic.clone(), id };
                let reader = (group.clone(), member.client.reply_address.clone(), queue);
                let position = self.clients.classic_traffic.position(&reader, closed);
                end.0.saturating_sub(position.unwrap_or(start).max(start).0)
            });

            let most = most.entry(group.clone()).or_default();
            *most = left.sum::<u64>().max(*most);
        }
        most
    }
}
