//! A single pull of one queue, with the lookup of its initial offset.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use proto::{Timestamp, clock, v2};
use tokio::time::timeout;

use super::{
    offset_store::OffsetStore,
    offsets,
    positions::{Positions, Reading},
    pull::InitialOffset,
    rpc::queue_to_wire,
};
use crate::{
    Code, Error, FilterExpression, MessageView, address::Address, client::Client, error::check,
    route::Placed,
};

/// Long-poll timeout of a pull: short, so that queues rotate and new assignments take effect.
const PULL: Duration = Duration::from_secs(5);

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
pub(super) struct Pulled {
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
    pub(super) async fn pull(&self, reading: &Reading) -> Result<Pulled, Error> {
        let Reading { placed, filter, next, seeks, .. } = reading;
        let offset = match next {
            Some(next) => *next,
            None => {
                let offset = match self.committed(placed).await? {
                    Some(offset) => offset,
                    None => self.query(placed, self.initial_offset).await?,
                };
                self.positions().begin(&placed.queue, *seeks, offset);
                offset
            }
        };
        let pull = |address| self.pull_at(placed, filter, offset, address);
        self.client.anywhere(self.client.ways_to(placed), pull).await
    }

    async fn pull_at(
        &self,
        placed: &Placed,
        filter: &FilterExpression,
        offset: i64,
        address: Address,
    ) -> Result<Pulled, Error> {
        let client = &self.client;
        let request = v2::PullMessageRequest {
            group: Some(client.config.resource(&self.group)),
            message_queue: Some(queue_to_wire(client, placed)),
            offset,
            batch_size: i32::try_from(self.batch).unwrap_or(i32::MAX),
            filter_expression: Some(filter.to_wire()),
            long_polling_timeout: Some(clock::to_wire(PULL)),
        };
        let wait = PULL + client.config.request_timeout;
        let mut rpc = client.pool.messaging(&address)?;
        let answer = async {
            let parts = rpc.pull_message(client.request(request, wait)).await?.into_inner();
            Parts::collect(parts).await
        };
        let parts = match timeout(wait, answer).await {
            Ok(Ok(parts)) => parts,
            Ok(Err(status)) => {
                client.failed(&address);
                return Err(Error::transport(address.as_str(), status));
            }
            Err(_) => {
                client.failed(&address);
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
        let broker = placed.queue.broker_name();
        let view = |wire| MessageView::decode(wire, broker, &address);
        let messages = parts.messages.into_iter().map(view).collect::<Result<_, _>>()?;
        Ok(Pulled { messages, next, moved })
    }

    /// The committed offset of a queue: the group's, or this client's in broadcast mode.
    pub(super) async fn committed(&self, placed: &Placed) -> Result<Option<i64>, Error> {
        if let Some(store) = &self.broadcast {
            return store.load(&placed.queue).map_err(|error| {
                tracing::error!(%error, queue = %placed.queue, "failed to load an offset");
                Error::Application { what: "the offset store" }
            });
        }
        match offsets::get(&self.client, &self.group, placed).await {
            Ok(offset) => Ok(Some(offset)),
            Err(error) if error.code() == Some(Code::OffsetNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn query(
        &self,
        placed: &Placed,
        initial_offset: InitialOffset,
    ) -> Result<i64, Error> {
        let (policy, time) = match initial_offset {
            InitialOffset::First => (v2::QueryOffsetPolicy::Beginning, None),
            InitialOffset::Last => (v2::QueryOffsetPolicy::End, None),
            InitialOffset::Time(time) => {
                let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                (v2::QueryOffsetPolicy::Timestamp, Some(Timestamp(clock::millis(since))))
            }
        };
        offsets::query(&self.client, placed, policy, time).await
    }
}

/// The collected parts of a streamed pull response.
#[derive(Default)]
struct Parts {
    status: Option<v2::Status>,
    messages: Vec<Bytes>,
    next: Option<i64>,
}

impl Parts {
    async fn collect(
        mut from: tonic::Streaming<v2::PullMessageResponse>,
    ) -> Result<Self, tonic::Status> {
        use v2::pull_message_response::Content;
        let mut all = Parts::default();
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
