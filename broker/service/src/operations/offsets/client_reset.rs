//! Sends resets to the classic consumers that a pull response cannot reset.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use gateway_core::remoting::client_reset;
use proto::classic::push::Content;
use proto::classic::{Client, Consumer, Frame};
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Topic, remoting};

use super::OffsetOps;
use crate::machine::QueueReset;
use crate::operations::clients::{broadcasts, consumer};
use crate::replica::Error;

/// How long an orderly consumer has to follow a reset by its pulls. Java must not get both at once:
/// that can freeze its offset.
const FOLLOW_TIMEOUT: Duration = Duration::from_millis(1500);

impl OffsetOps {
    /// Whether the group has members, and all are broadcasting push consumers. Pull consumers ignore
    /// a reset.
    pub(super) async fn is_broadcasting(&self, group: &ConsumerGroup) -> Result<bool, Error> {
        let obeys = |consumer: &Consumer| {
            broadcasts(consumer) && consumer.consume_type != "CONSUME_ACTIVELY"
        };
        let members = self.clients.classic_consumers(group.as_str()).await?;
        Ok(!members.is_empty()
            && members.iter().all(|client| consumer(client, group.as_str()).is_some_and(obeys)))
    }

    /// Sends the new offsets to the group's connected members.
    pub(super) fn reset_broadcasting(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        resets: &[QueueReset],
    ) {
        let offsets: Vec<_> = resets.iter().map(|reset| (reset.queue, reset.to)).collect();
        let request = |client: &Client| Some(self.reset_request(client, group, topic, &offsets));
        self.clients.classic.push_to_members(group.as_str(), request);
    }

    /// Frees orderly consumers that are stuck on a message, after a reset. C++ keeps its prefetched
    /// messages whatever a pull returns, and a client with a full buffer does not pull at all.
    pub(crate) fn reset_lock_holders(
        self: &Arc<Self>,
        group: ConsumerGroup,
        topic: Topic,
        resets: &[QueueReset],
    ) {
        let mut offsets: Vec<_> = resets.iter().map(|reset| (reset.queue, reset.to)).collect();
        self.push_to_holders(&group, &topic, &offsets, is_cpp);
        let ops = Arc::downgrade(self);
        tokio::spawn(async move {
            tokio::time::sleep(FOLLOW_TIMEOUT).await;
            let Some(ops) = ops.upgrade() else { return };
            offsets.retain(|(queue, to)| {
                let pending = ops.view.pending_reset(&group, &topic, *queue);
                pending.is_some_and(|(reset, _)| reset.to == *to)
            });
            ops.push_to_holders(&group, &topic, &offsets, |client| !is_cpp(client));
        });
    }

    fn push_to_holders(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        offsets: &[(QueueId, QueueOffset)],
        wanted: impl Fn(&Client) -> bool,
    ) {
        let mut by_holder = BTreeMap::<_, Vec<_>>::new();
        self.view.read(|state| {
            for &(id, to) in offsets {
                if let Some(holder) = state.lock_holder(group, &Queue { topic: topic.clone(), id })
                {
                    by_holder.entry(holder.to_string()).or_default().push((id, to));
                }
            }
        });
        self.clients.classic.push_to_members(group.as_str(), |client| {
            let held = by_holder.get(&client.reply_address).filter(|_| wanted(client))?;
            Some(self.reset_request(client, group, topic, held))
        });
    }

    fn reset_request(
        &self,
        client: &Client,
        group: &ConsumerGroup,
        topic: &Topic,
        offsets: &[(QueueId, QueueOffset)],
    ) -> Content {
        let remoting::Frame { code, remark, fields, body, .. } =
            client_reset(&client.language, group, self.replica.name(), topic, offsets);
        Content::Request(Frame { code, remark, fields: fields.into_iter().collect(), body })
    }
}

fn is_cpp(client: &Client) -> bool {
    client.language == "CPP"
}
