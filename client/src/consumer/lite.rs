//! Lite topic subscriptions.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use proto::{
    InvalidMessage, clock,
    lite::LiteTopic,
    v2::{
        self, LiteSubscriptionAction as Action,
        offset_option::{OffsetType, Policy},
    },
};
use tracing::warn;

use crate::{Error, address::Address, client::Client, error::check};

/// Interval at which the full set is sent, which repairs calls with an unknown outcome.
const SYNC_INTERVAL: Duration = Duration::from_secs(30);

/// The offset at which the consumer group starts in a newly subscribed lite topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LiteOffset {
    /// At its committed offset; without one, at the first retained message.
    #[default]
    Committed,
    /// At the first retained message.
    First,
    /// At the next message that is sent.
    End,
    /// At this offset of the lite topic.
    At(u64),
    /// This many messages before its committed offset; without one, before the end.
    Back(u64),
    /// At the first message stored at this time or later.
    Time(SystemTime),
}

impl LiteOffset {
    fn to_wire(self) -> v2::OffsetOption {
        let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let offset_type = match self {
            Self::Committed => OffsetType::Policy(Policy::Last.into()),
            Self::First => OffsetType::Policy(Policy::Min.into()),
            Self::End => OffsetType::Policy(Policy::Max.into()),
            Self::At(offset) => OffsetType::Offset(signed(offset)),
            Self::Back(count) => OffsetType::TailN(signed(count)),
            Self::Time(time) => {
                let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                OffsetType::Timestamp(signed(clock::millis(since)))
            }
        };
        v2::OffsetOption { offset_type: Some(offset_type) }
    }
}

/// The subscriptions of a consumer that is bound to a parent topic.
///
/// ```no_run
/// # async fn example(config: raftmq_client::ClientConfig) -> Result<(), raftmq_client::Error> {
/// use raftmq_client::{LiteOffset, SimpleConsumer};
///
/// let consumer = SimpleConsumer::builder(config, "chat-gateway").bind_topic("chat").build().await?;
/// consumer.lite().expect("it is bound").subscribe("session-17", LiteOffset::Committed).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct LiteSubscriptions(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    client: Arc<Client>,
    group: String,
    topic: String,
    /// Held during a call, so that a full sync cannot overwrite a later change.
    calling: tokio::sync::Mutex<()>,
}

impl LiteSubscriptions {
    /// Fails unless the server has the consumer group bound to the topic.
    pub(super) async fn start(
        client: &Arc<Client>,
        group: &str,
        topic: String,
    ) -> Result<Self, Error> {
        let client = Arc::clone(client);
        let group = group.to_owned();
        let lite =
            Self(Arc::new(Inner { client, group, topic, calling: tokio::sync::Mutex::new(()) }));
        if let Err(error) = lite.sync_all().await {
            lite.0.client.close().await;
            return Err(error);
        }
        let task = lite.clone();
        let mut stopped = lite.0.client.stopped();
        tokio::spawn(async move {
            while tokio::time::timeout(SYNC_INTERVAL, stopped.wait_for(|stop| *stop)).await.is_err()
            {
                if let Err(error) = task.sync_all().await {
                    warn!(%error, "failed to refresh the lite subscriptions");
                }
            }
        });
        Ok(lite)
    }

    /// Subscribes to a lite topic, which need not exist yet. `from` moves the offset of the entire
    /// consumer group, unless this consumer is already subscribed to the lite topic.
    ///
    /// # Errors
    /// The name is invalid, a quota is reached, or no access point responds.
    pub async fn subscribe(&self, lite_topic: &str, from: LiteOffset) -> Result<(), Error> {
        lite_topic.parse::<LiteTopic>().map_err(InvalidMessage::LiteTopic)?;
        let _calling = self.0.calling.lock().await;
        self.call(Action::PartialAdd, vec![lite_topic.to_owned()], Some(from.to_wire())).await?;
        self.0.client.lite_topics().insert(lite_topic.to_owned());
        Ok(())
    }

    /// Unsubscribes. Messages that were already received can still be acknowledged.
    ///
    /// # Errors
    /// No access point responds.
    pub async fn unsubscribe(&self, lite_topic: &str) -> Result<(), Error> {
        let _calling = self.0.calling.lock().await;
        self.call(Action::PartialRemove, vec![lite_topic.to_owned()], None).await?;
        self.0.client.lite_topics().remove(lite_topic);
        Ok(())
    }

    /// The subscribed lite topics, sorted. In an exclusive consumer group, one that another
    /// consumer has taken over leaves this list.
    #[must_use]
    pub fn topics(&self) -> Vec<String> {
        self.0.client.lite_topics().iter().cloned().collect()
    }

    async fn sync_all(&self) -> Result<(), Error> {
        let _calling = self.0.calling.lock().await;
        self.call(Action::CompleteAdd, self.topics(), None).await
    }

    async fn call(
        &self,
        action: Action,
        lite_topic_set: Vec<String>,
        offset_option: Option<v2::OffsetOption>,
    ) -> Result<(), Error> {
        let Inner { client, group, topic, .. } = &*self.0;
        if client.is_closed() {
            return Err(Error::Closed);
        }
        let request = &v2::SyncLiteSubscriptionRequest {
            action: action.into(),
            topic: Some(client.config.resource(topic)),
            group: Some(client.config.resource(group)),
            lite_topic_set,
            version: None,
            offset_option,
        };
        let call = |address: Address| async move {
            let request = request.clone();
            let wait = client.config.request_timeout;
            let response = client.unary(&address, request, wait, |mut rpc, request| async move {
                rpc.sync_lite_subscription(request).await
            });
            check(address.as_str(), response.await?.status.as_ref())
        };
        client.with_failover(client.access_points(), call).await
    }
}
