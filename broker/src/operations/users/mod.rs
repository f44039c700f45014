//! Stores users, and copies them between broker groups.

pub(crate) mod publish;
mod put;
mod task;

pub(crate) use task::UserSync;

use std::sync::Arc;

use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct UserOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
}
