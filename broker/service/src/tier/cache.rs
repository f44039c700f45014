//! A cache whose values load once, in the background, however many readers wait or give up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::{TierError, lock};

/// A failure is kept this long, which limits the rate of retries.
const FAILURE_TIME: Duration = Duration::from_secs(1);
/// A stand-in is kept this long, so that an object that was put back is read again.
const STAND_IN_TIME: Duration = Duration::from_secs(10);
/// A consumer is assumed to be gone if it has not touched an unread value for this long.
const UNREAD_TIME: Duration = Duration::from_secs(10);
/// A value that nobody reads for this long is evicted; its object may be gone.
const UNUSED_TIME: Duration = Duration::from_mins(5);
/// The least that a slot counts, which bounds their number.
const MIN_SLOT_BYTES: usize = 4 << 10;

pub(super) enum Loaded<T> {
    Intact(T),
    /// For the unreadable part of an object that an operator skipped.
    StandIn(T),
}

/// A value that may still be loading.
#[derive(Debug)]
pub(super) struct Load<T>(watch::Receiver<Option<Result<Arc<T>, TierError>>>);

impl<T> Load<T> {
    pub(super) async fn wait(mut self) -> Result<Arc<T>, TierError> {
        let result = self.0.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or_else(|| Err(TierError::stopped()))
    }
}

#[derive(Debug)]
pub(super) struct Slot<T> {
    load: Load<T>,
    pub(super) bytes: usize,
    used: Instant,
    /// A consumer is reading it, or is about to.
    pub(super) is_unread: bool,
    /// The values after it were requested.
    pub(super) is_followed: bool,
}

impl<T> Slot<T> {
    /// `None` while it loads, or if that failed.
    pub(super) fn value(&mut self) -> Option<Arc<T>> {
        self.used = Instant::now();
        self.load.0.borrow().as_ref()?.as_ref().ok().cloned()
    }

    fn needed_until(&self) -> Instant {
        if self.is_unread { self.used + UNREAD_TIME } else { self.used }
    }

    /// Whether it has loaded, and no reader holds it.
    fn is_idle(&self) -> bool {
        matches!(&*self.load.0.borrow(), Some(Ok(value)) if Arc::strong_count(value) == 1)
    }
}

#[derive(Debug)]
pub(super) struct Slots<K, T> {
    pub(super) by_key: BTreeMap<K, Slot<T>>,
    /// The size of the loaded values.
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Cache<K, T> {
    slots: Arc<Mutex<Slots<K, T>>>,
    limit: usize,
    runtime: Handle,
}

impl<K: Ord + Copy + Send + 'static, T: Send + Sync + 'static> Cache<K, T> {
    pub(super) fn new(limit: usize, runtime: Handle) -> Self {
        Self {
            slots: Arc::new(Mutex::new(Slots { by_key: BTreeMap::new(), bytes: 0 })),
            limit,
            runtime,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Slots<K, T>> {
        lock(&self.slots)
    }

    pub(super) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub(super) fn evict_unused(&self, now: Instant) {
        let mut slots = self.lock();
        let is_unused = |slot: &Slot<T>| slot.used + UNUSED_TIME <= now && slot.is_idle();
        let unused = slots.by_key.extract_if(.., |_, slot| is_unused(slot));
        let freed: usize = unused.map(|(_, slot)| slot.bytes).sum();
        slots.bytes -= freed;
    }

    /// The bytes that may be loaded before a reader waits for them. More would evict unread values.
    pub(super) fn spare_bytes(&self) -> usize {
        let slots = self.lock();
        let now = Instant::now();
        let unread =
            slots.by_key.values().filter(|slot| slot.is_unread && now < slot.needed_until());
        (self.limit / 2).saturating_sub(unread.map(|slot| slot.bytes).sum())
    }

    /// Starts `load`, unless the key is cached or loading.
    pub(super) fn get_or_load(
        &self,
        key: K,
        bytes: usize,
        is_unread: bool,
        load: impl FnOnce() -> BoxFuture<'static, Result<Loaded<T>, TierError>>,
    ) -> Load<T> {
        let mut slots = self.lock();
        let used = Instant::now();
        if let Some(slot) = slots.by_key.get_mut(&key) {
            slot.used = used;
            slot.is_unread = slot.is_unread || is_unread;
            return Load(slot.load.0.clone());
        }
        let (sender, receiver) = watch::channel(None);
        let bytes = bytes.max(MIN_SLOT_BYTES);
        let slot =
            Slot { load: Load(receiver.clone()), bytes, used, is_unread, is_followed: false };
        slots.by_key.insert(key, slot);
        drop(slots);
        let slots = Arc::clone(&self.slots);
        let limit = self.limit;
        let load = load();
        let task = async move {
            let (result, lifetime) = match load.await {
                Ok(Loaded::Intact(value)) => (Ok(Arc::new(value)), None),
                Ok(Loaded::StandIn(value)) => (Ok(Arc::new(value)), Some(STAND_IN_TIME)),
                Err(error) => (Err(error), Some(FAILURE_TIME)),
            };
            lock(&slots).finish(key, result.is_ok(), limit);
            sender.send_replace(Some(result));
            if let Some(lifetime) = lifetime {
                // The channel closes if the slot is evicted first.
                let _ = tokio::time::timeout(lifetime, sender.closed()).await;
                let mut slots = lock(&slots);
                if slots
                    .by_key
                    .get(&key)
                    .is_some_and(|slot| slot.load.0.same_channel(&sender.subscribe()))
                {
                    slots.remove(&key);
                }
            }
        };
        self.runtime.spawn(task.boxed());
        Load(receiver)
    }
}

impl<K: Ord + Copy, T> Slots<K, T> {
    /// Counts a slot whose load has ended, and makes room for it.
    fn finish(&mut self, key: K, has_value: bool, limit: usize) {
        let slot = self.by_key.get_mut(&key).expect("a loading slot is never removed");
        slot.used = Instant::now();
        slot.bytes = if has_value { slot.bytes } else { 0 };
        self.bytes += slot.bytes;
        if self.bytes <= limit {
            return;
        }
        let idle = self.by_key.iter().filter(|(_, slot)| slot.is_idle());
        let mut idle: Vec<_> = idle.map(|(key, slot)| (slot.needed_until(), *key)).collect();
        idle.sort_unstable();
        // An eighth at a time, so that few loads sort.
        for (_, key) in idle {
            if self.bytes > limit - limit / 8 {
                self.remove(&key);
            }
        }
    }

    fn remove(&mut self, key: &K) {
        self.bytes -= self.by_key.remove(key).map_or(0, |slot| slot.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn held_and_unread_values_outlast_the_others() {
        let cache = Cache::new(8 * MIN_SLOT_BYTES, Handle::current());
        let load = |key: u32, is_unread| {
            cache.get_or_load(key, 1, is_unread, || async move { Ok(Loaded::Intact(key)) }.boxed())
        };
        let _held = load(0, false).wait().await.unwrap();
        for key in 1..100 {
            assert_eq!(*load(key, key == 1).wait().await.unwrap(), key);
            assert!(cache.bytes() <= 8 * MIN_SLOT_BYTES);
        }
        let is_cached = |key| cache.lock().by_key.contains_key(&key);
        assert_eq!([0, 1, 2, 99].map(is_cached), [true, true, false, true]);
    }

    #[tokio::test]
    async fn a_value_that_nobody_uses_is_evicted() {
        let cache = Cache::new(8 * MIN_SLOT_BYTES, Handle::current());
        let load = |key: u32| {
            cache.get_or_load(key, 1, false, || async move { Ok(Loaded::Intact(key)) }.boxed())
        };
        let before = Instant::now();
        let _held = load(0).wait().await.unwrap();
        load(1).wait().await.unwrap();
        cache.evict_unused(before);
        assert_eq!(cache.bytes(), 2 * MIN_SLOT_BYTES);
        cache.evict_unused(Instant::now() + UNUSED_TIME);
        assert_eq!(cache.bytes(), MIN_SLOT_BYTES);
        assert!(cache.lock().by_key.contains_key(&0));
    }

    #[tokio::test]
    async fn a_load_outlives_its_reader_and_is_shared() {
        let cache = Cache::new(MIN_SLOT_BYTES, Handle::current());
        cache.get_or_load(1, 1, false, || async { Ok(Loaded::Intact("first")) }.boxed());
        let again = cache.get_or_load(1, 1, false, || unreachable!());
        assert_eq!(*again.wait().await.unwrap(), "first");
    }
}
