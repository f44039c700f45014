//! Sends, recalls and lists delayed messages, and fires their timers.

mod cancel;
pub(crate) mod list;
pub(crate) mod orphans;
mod recall;
pub(crate) mod task;

pub(crate) use list::{ListedTimer, TimerSpan};

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct TimerOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) catalog: Arc<CatalogOps>,
}
