//! Counts the unread messages in the queues that a lower read count would hide.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use proto::admin::message_count::Kind;
use proto::admin::{MessageCount, PreviewDeletionResponse, QueueIds};
use proto::{QueueId, QueueOffset, Topic};

use super::Broker;
use crate::machine::{AddSubscriptions, Command, TopicState};
use crate::replica::Error;

/// Queues that are counted while the state is locked once.
const QUEUES_AT_A_TIME: usize = 64;
const QUEUE_END: QueueOffset = QueueOffset(u64::MAX);

impl Broker {
    /// A message in doubt is counted: one that no consumer group reads, and one that a connected
    /// broadcasting consumer may not have read.
    pub(crate) async fn unread_in_queues(
        &self,
        topic: &str,
        queues: QueueIds,
        deadline: Instant,
    ) -> Result<PreviewDeletionResponse, Error> {
        let topic: &Topic = &topic.parse()?;
        self.replica.catch_up(deadline).await?;
        self.await_sends_to_hidden(topic, queues, deadline).await?;

        let existing = self.view.read(|state| state.topic(topic).map_or(0, TopicState::readable));
        let ids = queues.start..queues.end.min(existing);
        let ends: Vec<_> = ids.map(|id| (QueueId(id), QUEUE_END)).collect();

        // The empty name stands for the messages that no consumer group reads.
        let mut unread = BTreeMap::<String, u64>::new();
        let mut held = 0;
        for chunk in ends.chunks(QUEUES_AT_A_TIME) {
            self.view.read(|state| {
                for &(queue, end) in chunk {
                    held += state.held_below(topic, queue, end);
                }
                *unread.entry(String::new()).or_default() += state.without_reader(topic, chunk);
                for (group, count) in state.unread_below(topic, chunk) {
                    *unread.entry(group.to_string()).or_default() += count;
                }
            });
            tokio::task::coop::consume_budget().await;
        }

        let item = |kind: Kind, group: String, count: u64| MessageCount {
            kind: kind.into(),
            topic: topic.to_string(),
            group,
            count,
        };
        unread.retain(|_, count| *count > 0);
        let mut counts: Vec<_> =
            unread.into_iter().map(|(group, count)| item(Kind::Unread, group, count)).collect();

        if held > 0 {
            // A new leader must first learn of the connected clients.
            self.clients.await_announcements().await?;
            let members = self.clients.classic.broadcasters(topic);
            let groups: BTreeSet<_> =
                members.iter().map(|member| member.consumer().group.clone()).collect();
            counts.extend(groups.into_iter().map(|group| item(Kind::Broadcast, group, held)));
        }
        Ok(PreviewDeletionResponse { error: None, counts })
    }

    /// Just after queues were hidden, sends that had chosen them may still be in the batcher or the
    /// log. A command without an effect is applied after those.
    async fn await_sends_to_hidden(
        &self,
        topic: &Topic,
        queues: QueueIds,
        deadline: Instant,
    ) -> Result<(), Error> {
        let read = self.view.read(|state| Some(state.topic(topic)?.queue_config().counts.read));
        if read.is_some_and(|read| read <= queues.start) {
            let nothing = Command::AddSubscriptions(AddSubscriptions(Vec::new()));
            self.replica.submit(nothing.encode(), deadline).await?;
        }
        Ok(())
    }
}
