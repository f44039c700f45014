//! The lock that allows one membership change at a time.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::ChangeError;

#[derive(Debug, Clone, Default)]
pub(crate) struct ChangeLock {
    lock: Arc<Mutex<()>>,
    /// A description of the change that holds the lock.
    description: Arc<parking_lot::Mutex<String>>,
}

impl ChangeLock {
    pub(crate) fn take(&self, description: &str) -> Result<OwnedMutexGuard<()>, ChangeError> {
        let taken = self.lock.clone().try_lock_owned();
        let mut holder = self.description.lock();
        match taken {
            Ok(guard) => {
                description.clone_into(&mut holder);
                Ok(guard)
            }
            Err(_taken) => Err(ChangeError::Busy(holder.clone())),
        }
    }

    /// The change in progress, if any.
    pub(crate) fn holder(&self) -> Option<String> {
        let free = self.lock.try_lock().is_ok();
        (!free).then(|| self.description.lock().clone())
    }
}
