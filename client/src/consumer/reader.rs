//! A single pull of one queue, with the lookup of its initial offset.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use proto::{Topic, clock, encoded_message::batch, header, v2};
use tokio::time::timeout;
use tonic::metadata::MetadataValue;

use super::{
    offset_store::OffsetStore,
    offsets::{self, InitialOffset},
    positions::{Positions, QueueState},
    rpc::queue_to_wire,
};
use crate::{
    Code, Error, FilterExpression, MessageQueue, MessageView, address::Address, client::Client,
    error::check, route::RoutedQueue,
};

/// Long-poll timeout of a pull: short, so that queues rotate and new assignments take effect.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// State shared by all pulls of a consumer.
pub(super) struct Reader {
    pub(super) client: Arc<Client>,
    pub(super) group: String,
    pub(super) initial_offset: InitialOffset,
    /// Maximum number of messages per pull.
    pub(super) batch: usize,
    pub(super) broadcast: Option<Arc<dyn OffsetStore>>,
    pub(super) positions: Mutex<Positions>,
}

/// The result of a pull.
pub(super) struct PullResult {
    pub(super) messages: Vec<MessageView>,
    /// The offset of the next pull.
    pub(super) next: i64,
    /// The requested offset is out of range, or the group's offset was reset.
    pub(super) moved: bool,
}

impl Reader {
    pub(super) fn positions(&self) -> MutexGuard<'_, Positions> {
        self.positions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pulls the next messages of a queue. Cancel safe, because a pull consumes nothing.
    pub(super) async fn pull(&self, state: &QueueState) -> Result<PullResult, Error> {
        let QueueState { routed, filter, next, seeks, .. } = state;
        let offset = match next {
            Some(next) => {
                self.announce_seek(routed).await;
                *next
            }
            None => {
                let offset = match self.committed(routed).await? {
                    Some(stored) if self.broadcast.is_some() => {
                        self.announce_choice(routed).await;
                        stored
                    }
                    Some(offset) => offset,
                    None => offsets::query(&self.client, routed, self.initial_offset).await?,
                };
                self.positions().set_initial(&routed.queue, *seeks, offset);
                offset
            }
        };
        let pull = |address| self.pull_at(routed, filter, offset, address);
        self.client.with_failover(self.client.addresses_for(routed), pull).await
    }

    /// Announces the last seek in a queue, unless that was done.
    pub(super) async fn announce_seek(&self, routed: &RoutedQueue) {
        let is_due = self.positions().get(&routed.queue).is_some_and(|state| state.is_unannounced);
        if is_due {
            self.announce_choice(routed).await;
            self.positions().set_announced(&routed.queue);
        }
    }

    /// In a re-created or restored queue, the server accepts an offset that it did not give out only
    /// after a lookup. If the lookup fails, the consumer is at worst sent back.
    async fn announce_choice(&self, routed: &RoutedQueue) {
        if let Err(error) =
            Box::pin(offsets::query(&self.client, routed, InitialOffset::First)).await
        {
            tracing::debug!(%error, queue = %routed.queue, "failed to announce a seek");
        }
    }

    async fn pull_at(
        &self,
        routed: &RoutedQueue,
        filter: &FilterExpression,
        offset: i64,
        address: Address,
    ) -> Result<PullResult, Error> {
        let client = &self.client;
        let request = v2::PullMessageRequest {
            group: Some(client.config.resource(&self.group)),
            message_queue: Some(queue_to_wire(client, routed)),
            offset,
            batch_size: i32::try_from(self.batch).unwrap_or(i32::MAX),
            filter_expression: Some(filter.to_wire()),
            long_polling_timeout: Some(clock::to_wire(LONG_POLL_TIMEOUT)),
        };
        let wait = LONG_POLL_TIMEOUT + client.config.request_timeout;
        let mut rpc = client.pool.messaging(&address)?;
        let mut request = client.request(request, wait);
        request.metadata_mut().insert(header::BULK_RECEIVE, MetadataValue::from_static("1"));
        let response = async {
            let parts = rpc.pull_message(request).await?.into_inner();
            PullResponse::collect(parts).await
        };
        let parts = match timeout(wait, response).await {
            Ok(Ok(parts)) => parts,
            Ok(Err(status)) => {
                client.record_failure(&address);
                return Err(Error::transport(address.as_str(), status));
            }
            Err(_) => {
                client.record_failure(&address);
                return Err(Error::Timeout { address: address.to_string(), waited: wait });
            }
        };
        let code = parts.status.as_ref().map(|status| status.code);
        let moved = code == Some(Code::IllegalOffset.into()) && parts.next.is_some();
        if !moved && code != Some(Code::MessageNotFound.into()) {
            check(address.as_str(), parts.status.as_ref())?;
        }
        let missing = || Error::Malformed { address: address.to_string(), missing: "an offset" };
        let next = parts.next.ok_or_else(missing)?;
        // The topic as the server names it in a message.
        let topic = Topic::from_resource(Some(&client.config.resource(routed.queue.topic())));
        let queue = match topic {
            Ok(topic) => MessageQueue::new(
                &topic.to_resource().name,
                routed.queue.broker_name(),
                routed.queue.id(),
            ),
            Err(_) => routed.queue.clone(),
        };
        let mut messages = Vec::new();
        for part in parts.messages {
            if batch::is_batch(&part) {
                MessageView::decode_batch(&part, &queue, &address, &mut messages)?;
            } else {
                messages.push(MessageView::decode(part, queue.broker_name(), &address)?);
            }
        }
        Ok(PullResult { messages, next, moved })
    }

    /// The committed offset of a queue: the group's, or this client's in broadcast mode.
    pub(super) async fn committed(&self, routed: &RoutedQueue) -> Result<Option<i64>, Error> {
        if let Some(store) = &self.broadcast {
            return store.load(&routed.queue).map_err(|error| {
                tracing::error!(%error, queue = %routed.queue, "failed to load an offset");
                Error::Application { what: "the offset store" }
            });
        }
        match offsets::get(&self.client, &self.group, routed).await {
            Ok(offset) => Ok(Some(offset)),
            Err(error) if error.code() == Some(Code::OffsetNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// The collected parts of a streamed pull response.
#[derive(Default)]
struct PullResponse {
    status: Option<v2::Status>,
    messages: Vec<Bytes>,
    next: Option<i64>,
}

impl PullResponse {
    async fn collect(
        mut from: tonic::Streaming<v2::PullMessageResponse>,
    ) -> Result<Self, tonic::Status> {
        use v2::pull_message_response::Content;
        let mut all = PullResponse::default();
        while let Some(part) = from.message().await? {
            match part.content {
                Some(Content::Status(status)) => all.status = Some(status),
                Some(Content::Message(message)) => all.messages.push(message),
                Some(Content::NextOffset(next)) => all.next = Some(next),
                None => {}
            }
        }
        Ok(all)
    }
}
