//! The budget for gRPC requests that have partly arrived, so that a user cannot fill the memory with
//! many that are each within their limit.

use std::sync::{Arc, Mutex, MutexGuard};

use tonic::Status;

use crate::clients::shares::Shares;

const CAPACITY_BYTES: usize = 512 << 20;

/// The budget of one server.
#[derive(Debug, Clone)]
pub(super) struct Arriving(Arc<Mutex<Shares>>);

impl Default for Arriving {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Shares::new(CAPACITY_BYTES))))
    }
}

impl Arriving {
    pub(super) fn reservation(&self, user: &Arc<str>) -> Reservation {
        Reservation { budget: self.clone(), user: Arc::clone(user), bytes: 0 }
    }

    fn lock(&self) -> MutexGuard<'_, Shares> {
        self.0.lock().expect("no holder panics")
    }
}

/// The bytes that one call holds. Released when dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: Arriving,
    user: Arc<str>,
    bytes: usize,
}

impl Reservation {
    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes != self.bytes && !self.budget.lock().resize(Some(&self.user), self.bytes, bytes) {
            return Err(Status::resource_exhausted(format!(
                "the requests still arriving at this node have reached {CAPACITY_BYTES} bytes, or this user's share of them"
            )));
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.lock().release(Some(&self.user), self.bytes);
        }
    }
}
