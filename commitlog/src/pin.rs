//! Keeps segments from being removed while they are read as files.

use std::sync::Arc;

use crate::position::LogOffset;
use crate::shared::Shared;

/// While this exists, segments from [`Pin::from`] on are neither removed nor recycled.
#[derive(Debug)]
pub struct Pin {
    shared: Arc<Shared>,
    id: u64,
    from: LogOffset,
}

impl Pin {
    /// Pins all current segments.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let (id, from) = {
            let mut inner = shared.inner();
            let from = inner.segments.values().next().map_or(inner.tail.end, |first| first.base());
            inner.pins.last_id += 1;
            let id = inner.pins.last_id;
            inner.pins.from.insert(id, from);
            (id, from)
        };
        Self { shared, id, from }
    }

    /// The log's start offset when it was pinned.
    #[must_use]
    pub fn from(&self) -> LogOffset {
        self.from
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.shared.inner().pins.from.remove(&self.id);
    }
}
