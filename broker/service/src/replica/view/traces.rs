//! Gives operations the buffer of trace events.

use proto::Topic;

use super::log::View;
use crate::replica::trace_buffer::TraceBuffer;

impl View {
    pub(crate) fn traces(&self) -> &TraceBuffer {
        &self.signals.traces
    }

    /// Whether events of this topic are to be added to [`Self::traces`].
    pub(crate) fn may_hold_traced(&self, topic: &Topic) -> bool {
        self.read(|state| state.may_hold_traced(topic))
    }
}
