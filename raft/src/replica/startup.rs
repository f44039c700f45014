//! Reports why a node's startup is blocked.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// Startup status, shared by the node and its owner. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Startup(Arc<Mutex<Option<String>>>);

impl Startup {
    /// A description of the blocking condition; `None` while startup is not blocked.
    pub fn waits_for(&self) -> Option<String> {
        self.lock().clone()
    }

    /// Reports `reason` as the blocking condition until the guard is dropped.
    pub(crate) fn wait_for(&self, reason: impl Into<String>) -> WaitGuard<'_> {
        *self.lock() = Some(reason.into());
        WaitGuard(self)
    }

    /// Reports `reason` as the blocking condition while `work` runs.
    pub async fn during<T>(&self, reason: &str, work: impl Future<Output = T>) -> T {
        let _waiting = self.wait_for(reason);
        work.await
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock()
    }
}

/// Clears the blocking condition on drop.
pub(crate) struct WaitGuard<'a>(&'a Startup);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_told_until_it_ends() {
        let startup = Startup::default();
        let seen = startup.clone();
        let waiting = startup.wait_for("a peer");
        assert_eq!(seen.waits_for().as_deref(), Some("a peer"));
        drop(waiting);
        assert_eq!(seen.waits_for(), None);
    }
}
