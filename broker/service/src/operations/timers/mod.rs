//! Sends, recalls and lists delayed messages, and fires their timers.

mod cancel;
pub mod list;
pub mod orphans;
mod recall;
pub mod task;

pub(crate) use list::{ListedTimer, TimerSpan};

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct TimerOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) catalog: Arc<CatalogOps>,
}
