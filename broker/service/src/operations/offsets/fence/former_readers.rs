//! Records who has read a topic when it is deleted.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::{ConsumerGroup, QueueOffset, Topic, tag_hash};

use crate::machine::offsets::former_readers::{FormerReader, FormerReaders};
use crate::machine::{Command, PutFormerReaders};
use crate::operations::offsets::OffsetOps;
use crate::replica::Error;

/// A classic client that has lost its connection is back with a heartbeat after this time.
const RETURN_TIME: Duration = Duration::from_secs(35);

impl OffsetOps {
    /// Runs the deletion of a topic, and then records its readers. Without that record, every reader
    /// of the next topic of this name may be a former one.
    pub(crate) async fn deleting_topic(
        &self,
        topic: &Topic,
        deletion: impl Future<Output = Result<(), Error>>,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.clients.await_announcements().await?;
        let groups = self.reading_groups(topic);
        let readers = self.list_readers(topic, &groups).filter(|_| self.knows_readers(topic));

        deletion.await?;
        self.clients.activity.remove_topic(topic);
        self.pulled.remove_topic(topic, &groups);

        let deleted_at = self.view.read(|state| state.forks.deletion_time(topic));
        let (Some(readers), Some(deleted_at)) = (readers, deleted_at) else { return Ok(()) };

        let put = PutFormerReaders { topic: topic.clone(), deleted_at, readers };
        if let Err(error) = self.replica.administer(&Command::PutFormerReaders(put), deadline).await
        {
            tracing::warn!(%topic, error = %ErrorChain(&error), "failed to record the readers of a deleted topic; if it is re-created, new readers may be sent back once");
        }
        Ok(())
    }

    /// False while clients that read the topic under an earlier leader may be on their way back.
    fn knows_readers(&self, topic: &Topic) -> bool {
        let time_as_leader = self.clients.time_as_leader();
        if time_as_leader >= RETURN_TIME {
            return true;
        }

        let elected_at = self.view.now().minus(time_as_leader);
        self.view.queue_ends(topic).into_iter().all(|(queue, start, end)| {
            let first_time = self.view.entry_time(topic, queue, start).ok().flatten();
            end == QueueOffset(0) || first_time.is_some_and(|time| time >= elected_at)
        })
    }

    /// The consumer groups with offsets in the topic, a member that subscribes to it, or a recent pull.
    pub(crate) fn reading_groups(&self, topic: &Topic) -> BTreeSet<ConsumerGroup> {
        let mut groups = self.view.read(|state| state.groups_reading(topic));
        let classic = self.clients.classic.groups_of(topic.as_str());
        groups.extend(classic.iter().filter_map(|group| group.parse().ok()));
        groups.extend(self.clients.registry().groups_of(topic));
        groups.extend(self.clients.activity.pullers_of(topic).into_iter().map(|(group, _)| group));
        groups
    }

    /// `None` if they are too many.
    fn list_readers(
        &self,
        topic: &Topic,
        groups: &BTreeSet<ConsumerGroup>,
    ) -> Option<FormerReaders> {
        let reader = |group: &ConsumerGroup, client: Option<&str>| FormerReader {
            group: tag_hash(group.as_str()),
            client: client.map_or(0, tag_hash),
        };

        // A pull consumer may read the topic without subscribing to it, so all members count.
        let mut readers = Vec::new();
        for group in groups {
            let members = self.clients.member_ids(group);
            readers.push(reader(group, None));
            readers.extend(members.iter().map(|client| reader(group, Some(client.as_str()))));
        }
        for (group, client) in self.clients.activity.pullers_of(topic) {
            readers.extend(client.map(|client| reader(&group, Some(client.as_str()))));
        }
        let current = FormerReaders::new(readers.clone())?;

        // A consumer may have missed the previous deletion too.
        self.view.read(|state| {
            readers.extend(
                state.forks.former_readers(topic).into_iter().flat_map(FormerReaders::as_slice),
            );
        });
        Some(FormerReaders::new(readers).unwrap_or(current))
    }
}
