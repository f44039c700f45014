//! Keeps segments from being removed while they are read as files.

use std::sync::Arc;

use crate::shared::Shared;
use crate::spans::Spans;

/// While this exists, only the segments that it has released are removed or recycled.
#[derive(Debug)]
pub struct Pin {
    shared: Arc<Shared>,
    id: u64,
}

impl Pin {
    /// Pins all segments, also those that are created later.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let id = {
            let pins = &mut shared.inner().pins;
            pins.last_id += 1;
            pins.released.insert(pins.last_id, Spans::default());
            pins.last_id
        };
        Self { shared, id }
    }

    /// Lets the segments within `spans` go once they are dead.
    pub fn release(&self, spans: &Spans) {
        let mut inner = self.shared.inner();
        let released = inner.pins.released.get_mut(&self.id).expect("the pin exists");
        *released = released.iter().chain(spans.iter()).collect();
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.shared.inner().pins.released.remove(&self.id);
    }
}
