//! A bound on the file descriptors and memory maps that readers keep.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::segment::Segment;

/// Segments that stay open after a read.
const MAX_OPEN_SEGMENTS: usize = 64;

/// The most recently read segments, latest first.
#[derive(Debug, Default)]
pub(crate) struct OpenSegments(Mutex<VecDeque<Weak<Segment>>>);

impl OpenSegments {
    /// Records a read of `segment`, and closes the least recently used one over the limit.
    pub(crate) fn touch(&self, segment: &Arc<Segment>) {
        let mut open = self.0.lock();
        let position = open.iter().position(|known| known.as_ptr() == Arc::as_ptr(segment));
        let known = position.and_then(|position| open.remove(position));
        open.push_front(known.unwrap_or_else(|| Arc::downgrade(segment)));
        let evicted = open.remove(MAX_OPEN_SEGMENTS);
        drop(open);
        if let Some(evicted) = evicted.and_then(|segment| segment.upgrade()) {
            evicted.release();
        }
    }
}
