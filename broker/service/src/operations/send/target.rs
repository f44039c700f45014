//! The topic of a send, and the choices of a queue that several protocols share.

use std::sync::Arc;

use proto::admin::Deduplication;
use proto::placement_rpc::PlacementHistory;
use proto::v2::{self, MessageType, Permission};
use proto::{QueueId, Topic};

use super::SendOps;
use crate::machine::TopicConfig;
use crate::replica::{Error, PlacementError};

/// A topic as one request sees it, read from one state.
pub(super) struct Target {
    pub(super) topic: Topic,
    pub(super) config: TopicConfig,
    pub(super) history: Option<Arc<PlacementHistory>>,
    /// The broker group's feature level.
    pub(super) level: u32,
    pub(super) is_traced: bool,
}

impl SendOps {
    pub(super) fn target(&self, topic: &Topic) -> Result<Target, Error> {
        self.view.read(|state| {
            let known = state.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
            Ok(Target {
                topic: topic.clone(),
                config: known.config().clone(),
                history: state.catalog.placement_history(topic).cloned(),
                level: state.level(),
                is_traced: state.may_hold_traced(topic),
            })
        })
    }
}

impl Target {
    pub(super) fn check_writable(&self) -> Result<(), Error> {
        match self.config.permission {
            Permission::Write | Permission::ReadWrite => Ok(()),
            _ => Err(Error::NotWritable(self.topic.clone())),
        }
    }

    pub(super) fn deduplication(&self) -> Option<&Deduplication> {
        self.history.as_ref()?.deduplication()
    }

    pub(super) fn refuses_conflicts(&self) -> bool {
        self.deduplication().is_some_and(|settings| settings.refuses_conflicts_at(self.level))
    }

    pub(super) fn missing_key(&self) -> Error {
        let key = self.deduplication().map(|settings| settings.key.clone()).unwrap_or_default();
        Error::NoDedupKey { topic: self.topic.clone(), key }
    }
}

/// The queue of a message group or a key, if this broker group may take it now.
pub(super) fn own_queue(history: &PlacementHistory, key: u64) -> Result<QueueId, PlacementError> {
    match history.queue_of(key) {
        None => Err(PlacementError::Elsewhere),
        Some(_) if history.is_unconfirmed(key) => Err(PlacementError::Unconfirmed),
        Some(queue) => Ok(queue),
    }
}

/// The queue of the messages' priority in a PRIORITY topic. Priorities beyond the last queue share it.
pub(super) fn priority_queue(
    config: &TopicConfig,
    messages: &[v2::Message],
) -> Result<Option<QueueId>, Error> {
    if !config.accepts.contains(&MessageType::Priority) {
        return Ok(None);
    }
    let of = |message: &v2::Message| message.system_properties.as_ref()?.priority;
    let bad = |why| Error::BadSetting { field: "priority", why };
    let first = of(&messages[0]);
    if messages.iter().any(|message| of(message) != first) {
        return Err(bad("must be the same for all messages of a request"));
    }
    let priority = first.map(u32::try_from).transpose().map_err(|_| bad("must not be negative"))?;
    Ok(priority.map(|priority| QueueId(priority.min(config.queues.saturating_sub(1)))))
}
