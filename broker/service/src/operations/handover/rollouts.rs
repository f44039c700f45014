//! Copies a consumer group's rollout from the other broker groups of a topic.
//!
//! Classic members find a new broker group one by one, over 30 s. The first one would skip the
//! messages of the others, whose filters that broker group has not heard of yet.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use parking_lot::MutexGuard;
use proto::{BrokerName, QueueId, remoting};
use tokio::sync::OnceCell;

use super::{HandoverOps, hosts_of, query};
use crate::operations::clients::Names;
use crate::replica::{Error, SubscriptionKey};

pub(super) type Inquiries = HashMap<SubscriptionKey, Arc<Inquiry>>;

/// One question to the other leaders, which all requests of a subscription share.
#[derive(Debug)]
pub(super) struct Inquiry {
    topic_version: u64,
    done: OnceCell<()>,
}

impl HandoverOps {
    /// Call this before a consumer group reads a queue. It asks only if the group has no offset there,
    /// and only once, so that a broker group which does not answer holds up no further request.
    pub(crate) async fn adopt_rollout(
        &self,
        key: &SubscriptionKey,
        queue: QueueId,
        deadline: Instant,
    ) -> Result<(), Error> {
        let SubscriptionKey { group, topic } = key;
        let unread = self.view.read(|state| {
            let config = state.topic(topic)?.config();
            let is_unread = state.committed_offset(group, topic, queue).is_none();
            (is_unread && config.placement.len() > 1)
                .then(|| (config.version, hosts_of(state, topic)))
        });
        let Some((topic_version, mut hosts)) = unread else { return Ok(()) };
        if remoting::retrying_group(topic).is_some() {
            return Ok(());
        }

        hosts.retain(|host| host != self.replica.name());
        let inquiry = self.inquiry(key, topic_version);
        inquiry.done.get_or_try_init(|| self.inquire(key, &hosts, deadline)).await?;
        Ok(())
    }

    fn inquiry(&self, key: &SubscriptionKey, topic_version: u64) -> Arc<Inquiry> {
        let mut inquiries = self.inquiries();
        let is_current = |inquiry: &&Arc<Inquiry>| inquiry.topic_version == topic_version;
        if let Some(inquiry) = inquiries.get(key).filter(is_current) {
            return Arc::clone(inquiry);
        }

        let inquiry = Arc::new(Inquiry { topic_version, done: OnceCell::new() });
        inquiries.insert(key.clone(), Arc::clone(&inquiry));
        inquiry
    }

    async fn inquire(
        &self,
        key: &SubscriptionKey,
        hosts: &[BrokerName],
        deadline: Instant,
    ) -> Result<(), Error> {
        let queries = [query(&key.topic, Some(&key.group))];
        let answers = join_all(hosts.iter().map(|host| self.progress_at(host, &queries))).await;
        let answers: Vec<_> = answers.into_iter().flatten().flatten().collect();

        let lists = answers.iter().map(|progress| &progress.rollout_filters);
        if let Some(filters) = lists.max_by_key(|list| list.len()).filter(|list| list.len() > 1) {
            self.rollouts.adopt(key, filters, deadline).await?;
        }
        Ok(())
    }

    pub(crate) fn retain_inquiries(&self, names: &Names) {
        self.inquiries().retain(|key, _| names.has_both(&key.group, &key.topic));
    }

    pub(super) fn inquiries(&self) -> MutexGuard<'_, Inquiries> {
        self.inquiries.lock()
    }
}
