//! The budget for gRPC requests that have partly arrived, so that a client cannot fill the memory
//! with many that are each within their limit.

use std::{net::SocketAddr, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use proto::limits::GRPC_BYTES;
use tonic::Status;

use crate::capacity::shares::Shares;

/// The budget of one server.
#[derive(Debug, Clone)]
pub(super) struct Arriving(Arc<Mutex<Shares>>);

impl Arriving {
    /// It has room for at least two requests of the largest size.
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(bytes.max(2 * GRPC_BYTES)))))
    }

    /// Takes from the share of the user, or without one from that of the connection.
    pub(super) fn reservation(
        &self,
        user: Option<Arc<str>>,
        peer: Option<SocketAddr>,
    ) -> Reservation {
        Reservation { budget: self.clone(), holder: user, peer, bytes: 0 }
    }

    fn lock(&self) -> MutexGuard<'_, Shares> {
        self.0.lock()
    }
}

/// The bytes that one call holds. Released when dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: Arriving,
    holder: Option<Arc<str>>,
    peer: Option<SocketAddr>,
    bytes: usize,
}

impl Reservation {
    /// Like [`Self::resize`], but never shrinks.
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        self.resize(bytes.max(self.bytes))
    }

    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes == self.bytes {
            return Ok(());
        }
        self.holder = self.holder.take().or_else(|| Some(self.peer?.to_string().into()));
        if !self.budget.lock().resize(self.holder.as_deref(), self.bytes, bytes) {
            return Err(Status::resource_exhausted(
                "the requests still arriving at this node have reached twice limits.send_bytes, or this client's share of it",
            ));
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.lock().release(self.holder.as_deref(), self.bytes);
        }
    }
}
