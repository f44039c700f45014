//! Stores users, and copies them between broker groups.

pub mod publish;
mod put;
mod task;

pub use task::UserSync;

use std::sync::Arc;

use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct UserOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
}
