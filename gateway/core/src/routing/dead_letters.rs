//! The route of a dead-letter topic that has no dead letter yet.
//!
//! Its consumers get one queue on every broker group, since the first dead letter may arise on any.
//! Leaders treat that queue as empty. Nothing is created, so a mistyped name leaves nothing behind.

use std::{sync::Arc, time::Duration};

use proto::{
    BrokerName, Topic,
    v2::{MessageType, Permission},
};
use tokio::time::timeout;

use crate::{Caller, Gateway, TopicRoute, auth::Access, status::Refusal};

/// How long the leaders have to find a dead-letter topic that is not in the directory.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

impl Gateway {
    /// Like [`Self::topic`], for a consumer.
    pub(super) async fn topic_to_consume(
        &self,
        caller: &Caller,
        topic: &Topic,
        create: bool,
    ) -> Result<Arc<TopicRoute>, Refusal> {
        if topic.is_dead_letters() {
            Box::pin(self.dead_letter_topic(caller, topic)).await
        } else {
            self.topic(caller, topic, create).await
        }
    }

    async fn dead_letter_topic(
        &self,
        caller: &Caller,
        topic: &Topic,
    ) -> Result<Arc<TopicRoute>, Refusal> {
        // A broker group that does not respond may have the topic. The route below covers it too.
        if let Ok(Ok(route)) = timeout(LOOKUP_TIMEOUT, self.topic(caller, topic, false)).await {
            return Ok(route);
        }

        let mut groups = self.inner.forwarder.await_groups(caller, self.inner.config.hold).await?;
        if let Some(clusters) = caller.access.as_ref().and_then(Access::clusters) {
            let is_permitted = |name: &BrokerName| {
                let view = self.directory().group(name);
                view.is_none_or(|view| clusters.iter().any(|cluster| **cluster == *view.cluster))
            };
            groups.retain(is_permitted);
        }
        if groups.is_empty() {
            return Err(Refusal::TopicNotFound(topic.clone()));
        }
        groups.sort();

        Ok(Arc::new(TopicRoute {
            topic: topic.clone(),
            permission: Permission::Read,
            accepts: vec![MessageType::Normal],
            placement: groups.into_iter().map(|group| (group, 1)).collect(),
            version: 0,
        }))
    }
}
