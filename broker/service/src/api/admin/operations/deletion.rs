//! Deletes a topic, a consumer group, or the older messages of a topic.

use std::time::{Duration, Instant};

use proto::admin::message_count::Kind;
use proto::admin::{MessageCount, PreviewDeletionRequest, PurgeMessages};
use proto::operation::add_count;
use proto::{ConsumerGroup, Timestamp, Topic};

use super::Run;
use crate::machine::Rejection;
use crate::replica::Error;

/// A deletion waits no longer for its counts.
const COUNT_TIME: Duration = Duration::from_secs(2);

impl Run<'_> {
    pub(super) async fn delete_topic(&mut self, topic: Topic) -> Result<(), Error> {
        let request = PreviewDeletionRequest { topic: topic.to_string(), ..Default::default() };
        let counts = self.count(request).await?;
        let stored = self.broker.retention.stored_messages(&topic).await?;

        if self.is_plan {
            self.outcome.is_absent = self.broker.view().topic(&topic).is_none();
        } else {
            let deletion = self.broker.drop_topic(topic.clone(), self.deadline).await;
            self.outcome.is_absent = is_absent(deletion)?;
        }

        self.outcome.add_effect(Kind::Stored, topic.as_str(), "", stored);
        for item in counts {
            match item.kind() {
                Kind::Retries | Kind::DeadLetters | Kind::Objects => self.keep(item),
                _ => add_count(&mut self.outcome.effects, item),
            }
        }
        Ok(())
    }

    pub(super) async fn delete_group(&mut self, group: ConsumerGroup) -> Result<(), Error> {
        let request = PreviewDeletionRequest { group: group.to_string(), ..Default::default() };
        let mut counts = self.count(request).await?;

        // A lane's unread messages and retries go to its base.
        let lane = self.broker.view().read(|state| state.catalog.lanes.get(&group).cloned());
        counts.retain(|item| lane.is_none() || item.kind() == Kind::DeadLetters);

        if self.is_plan {
            let is_missing = self.broker.view().consumer_group(&group).is_none();
            self.outcome.is_absent = is_missing || lane.is_some_and(|lane| lane.is_deleted);
        } else {
            let deletion = self.broker.catalog.delete_group(group, self.deadline).await;
            self.outcome.is_absent = is_absent(deletion)?;
        }

        for item in counts {
            match item.kind() {
                Kind::Retries | Kind::DeadLetters => self.keep(item),
                Kind::Unread => add_count(&mut self.outcome.effects, item),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) async fn purge(&mut self, purge: &PurgeMessages) -> Result<(), Error> {
        let topic = purge.topic.parse()?;
        let before = Timestamp(purge.before_ms);
        let retention = &self.broker.retention;
        retention.purge(&topic, before, self.is_plan, &mut self.outcome, self.deadline).await?;

        if self.outcome.next.is_none() {
            let topic = purge.topic.clone();
            let request = PreviewDeletionRequest { topic, skip_queues: true, ..Default::default() };
            let mut staying = self.count(request).await?;

            // Only the purge itself shows which of the copies it leaves.
            staying.retain(|item| !(self.is_plan && item.kind() == Kind::Copies));
            staying.into_iter().for_each(|item| self.keep(item));
        }
        Ok(())
    }

    /// A count that fails or is slow does not stop the operation itself, whose outcome then says so.
    async fn count(&mut self, request: PreviewDeletionRequest) -> Result<Vec<MessageCount>, Error> {
        let retention = &self.broker.retention;
        let counted = if self.is_plan {
            Some(retention.preview_deletion(request, self.deadline).await?)
        } else {
            let count = retention.count_deletion(request, Instant::now() + COUNT_TIME);
            tokio::time::timeout(COUNT_TIME, count).await.ok().and_then(Result::ok)
        };

        let counted = counted.filter(|counted| counted.error.is_none());
        self.outcome.is_incomplete |= counted.is_none();
        Ok(counted.unwrap_or_default().counts)
    }

    fn keep(&mut self, item: MessageCount) {
        add_count(&mut self.outcome.staying, item);
    }
}

/// A deletion that is repeated after a lost response must still succeed.
fn is_absent(deletion: Result<(), Error>) -> Result<bool, Error> {
    match deletion {
        Err(Error::Rejected(Rejection::TopicNotFound | Rejection::GroupNotFound)) => Ok(true),
        other => other.map(|()| false),
    }
}
