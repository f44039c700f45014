//! Deduplication: at-least-once delivery with each message processed once.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    future::Future,
    io,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use tracing::{debug, error};

use crate::{ConsumeResult, MessageView};

/// The status of a key in a [`DedupStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DedupStatus {
    /// The key was free, and the caller has now claimed it.
    New,
    /// Another consumer holds the claim. It is processing the message, or crashed while doing so.
    UnderWay,
    /// The key has been processed.
    Done,
}

/// Records which keys have been processed: for example, a table with a unique key in the
/// application's database.
pub trait DedupStore: Send + Sync + 'static {
    /// Claims a key atomically: of two concurrent callers, one gets [`DedupStatus::New`]. A claim
    /// must expire, so that another process can take over after a crash.
    fn begin(&self, key: &str) -> impl Future<Output = io::Result<DedupStatus>> + Send;

    /// Marks a key as processed, durably. If the work is a transaction in the same database, write
    /// the mark in that transaction and do nothing here: the work then happens exactly once.
    fn done(&self, key: &str) -> impl Future<Output = io::Result<()>> + Send;

    /// Releases the claim after the work failed.
    fn forget(&self, key: &str) -> impl Future<Output = io::Result<()>> + Send;
}

type Key = dyn Fn(&MessageView) -> Option<String> + Send + Sync;

/// Runs a handler once per key, however often and to whichever consumer a message is delivered.
///
/// ```
/// use std::{sync::Arc, time::Duration};
/// use raftmq_client::{ConsumeResult, Idempotent, MemoryDedupStore, MessageView};
///
/// let once = Arc::new(
///     Idempotent::new(MemoryDedupStore::new(100_000, Duration::from_secs(60)))
///         .by(|message| message.property("order").map(str::to_owned)),
/// );
/// let listener = move |message: MessageView| {
///     let once = Arc::clone(&once);
///     async move { once.consume(message, |_message| async { ConsumeResult::Success }).await }
/// };
/// # let _ = listener;
/// ```
pub struct Idempotent<S> {
    store: S,
    key: Box<Key>,
}

impl<S: DedupStore> Idempotent<S> {
    /// Deduplicates by message id. This catches redeliveries, but not two messages that a producer
    /// sent for one business event.
    pub fn new(store: S) -> Self {
        Self { store, key: Box::new(|_| None) }
    }

    /// Deduplicates by a business key, such as a payment number. Messages without one use their id.
    #[must_use]
    pub fn by(
        mut self,
        key: impl Fn(&MessageView) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.key = Box::new(key);
        self
    }

    /// Runs `work`, or returns success at once if the key has been processed. Returns failure, so
    /// that the message is redelivered, if another consumer holds the claim or the store fails.
    pub async fn consume<F>(
        &self,
        message: MessageView,
        work: impl FnOnce(MessageView) -> F,
    ) -> ConsumeResult
    where
        F: Future<Output = ConsumeResult>,
    {
        let key = (self.key)(&message).unwrap_or_else(|| message.message_id().to_owned());
        match self.store.begin(&key).await {
            Ok(DedupStatus::New) => {}
            Ok(DedupStatus::Done) => return ConsumeResult::Success,
            Ok(DedupStatus::UnderWay) => {
                debug!(%key, "a duplicate is already being processed");
                return ConsumeResult::Failure;
            }
            Err(error) => {
                error!(%key, %error, "failed to read the dedup store; the message will be redelivered");
                return ConsumeResult::Failure;
            }
        }
        let result = work(message).await;
        let kept = match result {
            ConsumeResult::Success => self.store.done(&key).await,
            ConsumeResult::Failure => self.store.forget(&key).await,
        };
        match kept {
            Ok(()) => result,
            // The message must be redelivered until the store has recorded it.
            Err(error) => {
                error!(%key, %error, "failed to update the dedup store; the message will be redelivered");
                ConsumeResult::Failure
            }
        }
    }
}

impl<S: fmt::Debug> fmt::Debug for Idempotent<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Idempotent").field(&self.store).finish()
    }
}

/// An in-memory [`DedupStore`] of the most recent keys. It catches redeliveries to one process, and
/// is lost when the process exits.
#[derive(Debug)]
pub struct MemoryDedupStore {
    entries: Mutex<Entries>,
    capacity: usize,
    claim: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    /// The time of the claim; `None` once the key is processed.
    keys: HashMap<String, Option<Instant>>,
    /// Processed keys, oldest first.
    done: VecDeque<String>,
}

impl MemoryDedupStore {
    /// Keeps up to `capacity` processed keys. A claim expires after `claim`.
    #[must_use]
    pub fn new(capacity: usize, claim: Duration) -> Self {
        Self { entries: Mutex::default(), capacity: capacity.max(1), claim }
    }

    fn with<T>(&self, act: impl FnOnce(&mut Entries) -> T) -> T {
        act(&mut self.entries.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl DedupStore for MemoryDedupStore {
    async fn begin(&self, key: &str) -> io::Result<DedupStatus> {
        let now = Instant::now();
        Ok(self.with(|entries| match entries.keys.get(key) {
            Some(None) => DedupStatus::Done,
            Some(Some(since)) if now.duration_since(*since) < self.claim => DedupStatus::UnderWay,
            Some(Some(_)) | None => {
                entries.keys.insert(key.to_owned(), Some(now));
                DedupStatus::New
            }
        }))
    }

    async fn done(&self, key: &str) -> io::Result<()> {
        self.with(|entries| {
            if entries.keys.insert(key.to_owned(), None) != Some(None) {
                entries.done.push_back(key.to_owned());
            }
            while entries.done.len() > self.capacity {
                if let Some(oldest) = entries.done.pop_front() {
                    entries.keys.remove(&oldest);
                }
            }
        });
        Ok(())
    }

    async fn forget(&self, key: &str) -> io::Result<()> {
        self.with(|entries| entries.keys.remove(key));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v2;

    fn message(id: &str, order: Option<&str>) -> MessageView {
        let topic = Some(v2::Resource { name: "t".into(), ..Default::default() });
        let system = v2::SystemProperties { message_id: id.into(), ..Default::default() };
        let user_properties =
            order.map(|order| ("order".to_owned(), order.to_owned())).into_iter().collect();
        let wire = v2::Message {
            topic,
            user_properties,
            system_properties: Some(Box::new(system)),
            ..Default::default()
        };
        MessageView::from_wire(wire, "a", &"h:1".parse().unwrap()).unwrap()
    }

    async fn consume(
        once: &Idempotent<MemoryDedupStore>,
        message: MessageView,
        result: ConsumeResult,
    ) -> (ConsumeResult, bool) {
        let mut worked = false;
        let end = once
            .consume(message, |_| {
                worked = true;
                async move { result }
            })
            .await;
        (end, worked)
    }

    fn once() -> Idempotent<MemoryDedupStore> {
        Idempotent::new(MemoryDedupStore::new(2, Duration::from_secs(60)))
    }

    #[tokio::test]
    async fn a_second_delivery_is_a_success_without_work() {
        let once = once();
        let success = ConsumeResult::Success;
        assert_eq!(consume(&once, message("1", None), success).await, (success, true));
        assert_eq!(consume(&once, message("1", None), success).await, (success, false));
        assert_eq!(consume(&once, message("2", None), success).await, (success, true));
    }

    #[tokio::test]
    async fn what_failed_is_done_again() {
        let once = once();
        let success = ConsumeResult::Success;
        let failure = ConsumeResult::Failure;
        assert_eq!(consume(&once, message("1", None), failure).await, (failure, true));
        assert_eq!(consume(&once, message("1", None), success).await, (success, true));
    }

    #[tokio::test]
    async fn two_messages_of_one_order_count_once() {
        let once = once().by(|message| message.property("order").map(str::to_owned));
        let success = ConsumeResult::Success;
        assert_eq!(consume(&once, message("1", Some("17")), success).await, (success, true));
        assert_eq!(consume(&once, message("2", Some("17")), success).await, (success, false));
    }

    #[tokio::test]
    async fn a_claim_is_one_callers_until_it_ends() {
        let store = MemoryDedupStore::new(2, Duration::from_millis(30));
        assert_eq!(store.begin("k").await.unwrap(), DedupStatus::New);
        assert_eq!(store.begin("k").await.unwrap(), DedupStatus::UnderWay);
        tokio::time::sleep(Duration::from_millis(40)).await;
        assert_eq!(store.begin("k").await.unwrap(), DedupStatus::New);
    }

    #[tokio::test]
    async fn the_oldest_are_forgotten() {
        let store = MemoryDedupStore::new(2, Duration::from_secs(60));
        for key in ["a", "b", "c"] {
            store.begin(key).await.unwrap();
            store.done(key).await.unwrap();
        }
        assert_eq!(store.begin("a").await.unwrap(), DedupStatus::New);
        assert_eq!(store.begin("c").await.unwrap(), DedupStatus::Done);
    }
}
