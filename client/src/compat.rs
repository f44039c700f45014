//! Released names that have been replaced.

use crate::{Error, PullConsumerBuilder};

#[doc(hidden)]
pub use crate::{
    DedupStatus as Standing, DedupStore as DoneStore, InitialOffset as Begin,
    MemoryDedupStore as MemoryDone, Outcome as Fate, SendFuture as Sending,
};

impl Error {
    #[doc(hidden)]
    #[must_use]
    pub fn fate(&self) -> Fate {
        self.outcome()
    }
}

impl PullConsumerBuilder {
    #[doc(hidden)]
    pub fn begin(self, begin: Begin) -> Self {
        self.initial_offset(begin)
    }
}
