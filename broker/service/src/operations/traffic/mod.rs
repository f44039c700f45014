//! Counts of sends and deliveries by hour and day, and samples for charts. The leader records the
//! counts in the log, so that they survive a change of leader.

pub mod recorder;
pub mod samples;

pub(crate) use samples::Subject;

use std::sync::Arc;

use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};
use recorder::Recorder;
use samples::Samples;

#[derive(Debug)]
pub struct TrafficOps {
    replica: Arc<Replica>,
    view: View,
    messages: Arc<MessageOps>,
    recorder: Recorder,
    pub(crate) samples: Samples,
}

impl TrafficOps {
    pub(super) fn new(replica: Arc<Replica>, messages: Arc<MessageOps>) -> Self {
        Self {
            recorder: Recorder::default(),
            samples: Samples::default(),
            view: replica.view.clone(),
            replica,
            messages,
        }
    }
}
