//! Divides `limits.long_polls` among users.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::v2;

use super::shares::Shares;
use crate::{auth::Access, status::Overload};

/// The limit applies to each kind separately.
#[derive(Debug, Clone, Copy)]
pub enum PollKind {
    Pull,
    /// A receive call or a pop.
    Receive,
}

/// The polls that each user has in progress at this node, directly or through another.
#[derive(Debug)]
pub struct PollShares([Arc<Mutex<Shares>>; 2]);

/// One poll of a user, counted until it is dropped.
#[derive(Debug)]
pub struct PollShare {
    shares: Arc<Mutex<Shares>>,
    user: Arc<str>,
}

impl PollShares {
    pub(super) fn new(long_polls: usize) -> Self {
        Self([(); 2].map(|()| Arc::new(Mutex::new(Shares::new(long_polls)))))
    }

    /// Counts a poll, if `auth.mode` is enforce.
    ///
    /// # Errors
    /// Its user has used up its share.
    pub fn admit(
        &self,
        kind: PollKind,
        access: Option<&Access>,
    ) -> Result<Option<Box<PollShare>>, v2::Status> {
        let Some(user) = access.and_then(Access::tenant) else { return Ok(None) };
        let shares = &self.0[kind as usize];
        if !shares.lock().resize(Some(user), 0, 1) {
            return Err(Overload::PollShare.into());
        }
        Ok(Some(Box::new(PollShare { shares: Arc::clone(shares), user: Arc::clone(user) })))
    }
}

impl Drop for PollShare {
    fn drop(&mut self) {
        self.shares.lock().release(Some(&self.user), 1);
    }
}
