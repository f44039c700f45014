//! Changes options, and applies them to the requests of classic clients.

use std::time::Instant;

use bytes::Bytes;
use proto::admin::{GroupOptions, ListGroupOptionsResponse, TopicOptions};
use proto::classic::Push;
use proto::classic::push::Content;
use proto::{ConsumerGroup, Queue, QueueId, Topic, remoting};

use super::CatalogOps;
use crate::machine::base::level;
use crate::machine::{Command, OPTIONS_BYTES, PutGroupOptions};
use crate::replica::Error;
use crate::settings::RequestMode;

impl CatalogOps {
    /// The topic's encoded options with these changes; `None` if they change nothing.
    pub(super) fn changed_topic_options(
        &self,
        topic: &Topic,
        changes: TopicOptions,
    ) -> Result<Option<Bytes>, Error> {
        let old = self
            .view
            .read(|state| state.catalog.options_of_topic(topic).cloned())
            .unwrap_or_default();
        let new = old.clone().changed(changes);
        self.check_expire_unread(new.expire_unread())?;

        (new != old).then(|| encode_options(&new)).transpose()
    }

    pub(crate) fn encode_group_options(&self, options: &GroupOptions) -> Result<Bytes, Error> {
        self.check_expire_unread(options.expire_unread)?;
        encode_options(options)
    }

    /// A replica of a lower feature level does not know the option.
    fn check_expire_unread(&self, is_set: bool) -> Result<(), Error> {
        if is_set && self.view.level() < level::EXPIRE_UNREAD {
            let why = "needs feature level 12; upgrade all replicas of the broker group first";
            return Err(Error::BadSetting { field: "expire_unread", why });
        }
        Ok(())
    }

    /// Deletes a consumer group's settings, and keeps its offsets.
    pub(crate) async fn delete_group_settings(
        &self,
        group: ConsumerGroup,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        let deletion =
            GroupOptions { group: group.to_string(), deleted: true, version, ..Default::default() };
        let put = PutGroupOptions { group, options: encode_options(&deletion)? };

        self.replica.propose(&Command::PutGroupOptions(put), deadline).await?;
        tracing::info!(group = deletion.group, "consumer group settings deleted");
        Ok(())
    }

    /// The options of one consumer group, or of all if `group` is empty.
    pub(crate) async fn list_group_options(
        &self,
        group: &str,
        deadline: Instant,
    ) -> Result<ListGroupOptionsResponse, Error> {
        self.replica.catch_up(deadline).await?;

        let mut response = ListGroupOptionsResponse::default();
        if group.is_empty() {
            response.options = self.view.list(
                |state| state.catalog.group_options.by_id(),
                |_, _, (_, options)| [options.clone()],
            );
        } else if let Ok(group) = group.parse() {
            let options = self.view.read(|state| state.catalog.options_of_group(&group).cloned());
            response.options.extend(options);
        }
        response.options.retain(|options| !options.deleted);

        response.pulls_by_default = !self.pops_by_default();
        Ok(response)
    }

    fn pops_by_default(&self) -> bool {
        self.replica.effective_config().config.classic.default_request_mode == RequestMode::Pop
    }

    /// See [`remoting::is_pop_mode`].
    pub(crate) fn is_pop_mode(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let by_default = self.pops_by_default();
        self.view.read(|state| {
            remoting::is_pop_mode(state.catalog.options_of_group(group), topic, by_default)
        })
    }

    /// Whether a consumer group has an option.
    pub(crate) fn has_option(
        &self,
        group: &ConsumerGroup,
        option: fn(&GroupOptions) -> bool,
    ) -> bool {
        self.view.read(|state| state.catalog.options_of_group(group).is_some_and(option))
    }

    pub(crate) fn without_disabled_notifications(&self, mut pushes: Vec<Push>) -> Vec<Push> {
        pushes.retain(|push| {
            let Some(Content::GroupChanged(group)) = &push.content else { return true };
            !group
                .parse()
                .is_ok_and(|group| self.has_option(&group, |options| options.notify_disabled))
        });
        pushes
    }

    /// The queue that a classic client means: it addresses a static topic by logical ids.
    pub(crate) fn physical_queue(&self, queue: Queue) -> Result<Queue, Error> {
        let found = self.view.read(|state| {
            let ids =
                &state.catalog.options_of_topic(&queue.topic)?.static_queues.as_ref()?.logical_ids;
            Some((0..).zip(ids).find(|(_, id)| **id == queue.id.0).map(|(id, _)| QueueId(id)))
        });
        match found {
            None => Ok(queue),
            Some(Some(id)) => Ok(Queue { id, ..queue }),
            Some(None) => Err(Error::LogicalQueueElsewhere(queue)),
        }
    }
}

fn encode_options(options: &impl prost::Message) -> Result<Bytes, Error> {
    if options.encoded_len() > OPTIONS_BYTES {
        return Err(Error::BadSetting { field: "options", why: "must be at most 16 KiB" });
    }
    Ok(options.encode_to_vec().into())
}
