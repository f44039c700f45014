//! Push, simple and pull consumers.

/// Defines the `subscribe` method of a consumer builder.
macro_rules! subscribe {
    ($doc:literal) => {
        #[doc = $doc]
        pub fn subscribe(
            mut self,
            topic: impl Into<String>,
            filter: impl Into<FilterExpression>,
        ) -> Self {
            self.subscriptions.push((topic.into(), filter.into()));
            self
        }
    };
}

mod acker;
mod idempotent;
mod lite;
mod offset_store;
mod offsets;
mod positions;
mod prefetch;
mod pull;
mod push;
mod reader;
mod rpc;
mod simple;
mod start_from;

pub use idempotent::{DedupStatus, DedupStore, Idempotent, MemoryDedupStore};
pub use lite::{LiteOffset, LiteSubscriptions};
pub use offset_store::{FileOffsets, MemoryOffsets, OffsetStore};
pub use offsets::InitialOffset;
pub use pull::{PullConsumer, PullConsumerBuilder};
pub use push::{ConsumeResult, PushConsumer, PushConsumerBuilder};
pub use simple::{SimpleConsumer, SimpleConsumerBuilder};
pub use start_from::StartFrom;
