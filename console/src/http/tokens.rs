//! Values that are kept for a while under random tokens.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};

pub(crate) struct Tokens<T> {
    capacity: usize,
    lifetime: Duration,
    entries: Mutex<HashMap<String, (Instant, T)>>,
}

impl<T> Tokens<T> {
    pub(super) fn new(capacity: usize, lifetime: Duration) -> Self {
        Self { capacity, lifetime, entries: Mutex::default() }
    }

    /// Returns the value's token. At capacity, the oldest value is dropped.
    pub(crate) fn insert(&self, value: T) -> String {
        let mut entries = self.unexpired();
        if entries.len() >= self.capacity
            && let Some((oldest, _)) = entries.iter().min_by_key(|(_, (since, _))| *since)
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }
        let token = hex::encode(rand::random::<[u8; 32]>());
        entries.insert(token.clone(), (Instant::now(), value));
        token
    }

    pub(crate) fn get(&self, token: &str) -> Option<T>
    where
        T: Clone,
    {
        self.unexpired().get(token).map(|(_, value)| value.clone())
    }

    pub(super) fn remove(&self, token: &str) -> Option<T> {
        self.unexpired().remove(token).map(|(_, value)| value)
    }

    pub(super) fn retain(&self, mut keep: impl FnMut(&mut T) -> bool) {
        self.unexpired().retain(|_, (_, value)| keep(value));
    }

    fn unexpired(&self) -> MutexGuard<'_, HashMap<String, (Instant, T)>> {
        let mut entries = self.entries.lock();
        entries.retain(|_, (since, _)| since.elapsed() < self.lifetime);
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_expire_and_their_number_is_bounded() {
        let expired = Tokens::new(2, Duration::ZERO);
        assert_eq!(expired.get(&expired.insert(1)), None);

        let tokens = Tokens::new(2, Duration::MAX);
        let all = [1, 2, 3].map(|value| tokens.insert(value));
        assert_eq!(all.iter().filter_map(|token| tokens.get(token)).count(), 2);
        assert_eq!((tokens.remove(&all[2]), tokens.remove(&all[2])), (Some(3), None));
    }
}
