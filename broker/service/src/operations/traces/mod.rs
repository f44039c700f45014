//! Message traces that the broker writes; see decision 59.
//!
//! Operations and the state machine add events to the `TraceBuffer`, mostly as ranges of offsets, so
//! that a request pays once for all its messages. Everything else happens off their path:
//!
//! 1. `task` takes the events a few times a second, if `space` allows a write.
//! 2. `records` reads the ids of their messages, and makes records of them.
//! 3. `packing` puts the records into trace messages, which `task` appends to the trace topic.
//! 4. `query` finds them again, by the key index.
//!
//! An event that is dropped at any step leaves a gap, which is written like a record.

mod packing;
mod query;
mod records;
mod space;
pub mod task;

pub(crate) use query::Wanted;

use std::sync::Arc;

use crate::operations::messages::MessageOps;
use crate::operations::queries::QueryOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct TraceOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) messages: Arc<MessageOps>,
    pub(super) queries: Arc<QueryOps>,
}
