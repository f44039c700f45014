//! The key-value store and its records.

pub use crate::machine::base::keys::frontier::Frontier;
pub use crate::store::ids::{ConsumerGroupId, TopicId};
pub use crate::store::kv::{
    Batch, CheckpointVisitor, Durable, Error, Family, Hex, Kv, ScanVisitor,
};
pub use crate::store::memory::Memory;
pub use crate::store::prefix::kind;
pub use crate::store::rocks::{Rocks, RocksConfig};

#[doc(hidden)]
pub use self::{CheckpointVisitor as Look, ScanVisitor as Visit};

pub mod consume_queue {
    pub use crate::machine::queues::keys::consume_queue::{
        Entry, RUN_MAX, Run, put, relocate, scan,
    };

    #[doc(hidden)]
    pub use self::relocate as carry;
}

pub mod consumer_group {
    pub use crate::machine::catalog::keys::group::{load, put};
}

pub mod dead_letter {
    pub use crate::machine::dead_letters::keys::dead_letter::{Origin, get, put};
    pub use crate::machine::queues::keys::consume_queue::EntryKey;

    #[doc(hidden)]
    pub use self::EntryKey as Place;
}

pub mod dedupe {
    pub use crate::machine::queues::keys::dedupe::{DedupEntry, load, put, trim};

    #[doc(hidden)]
    pub use self::DedupEntry as Seen;
}

pub mod forget {
    use proto::{QueueId, QueueOffset};

    use super::{Batch, TopicId};
    pub use crate::machine::base::keys::purge::{group, subscription, topic};
    use crate::machine::dead_letters::keys::dead_letter;
    use crate::machine::queues::keys::consume_queue;

    /// Deletes the consume queue runs that are entirely below an offset.
    pub fn entries(batch: &mut Batch, topic: TopicId, queue: QueueId, below: QueueOffset) {
        consume_queue::delete(batch, topic, queue, QueueOffset(0)..below);
    }

    /// Deletes the origin records of a queue's dead letters below an offset.
    pub fn origins(batch: &mut Batch, topic: TopicId, queue: QueueId, below: QueueOffset) {
        dead_letter::delete(batch, topic, queue, &(QueueOffset(0)..below));
    }
}

pub mod frontier {
    pub use crate::machine::base::keys::frontier::Frontier;
}

pub mod group_standing {
    pub use crate::machine::catalog::keys::group_metadata::{GroupMetadata, load, put};

    #[doc(hidden)]
    pub use self::GroupMetadata as GroupStanding;
}

pub mod half {
    pub use crate::machine::transactions::keys::half::{Half, delete, load, put};
}

pub mod in_flight {
    pub use crate::machine::subscriptions::keys::in_flight::{
        Delivery, InFlightKey, Order, delete, load, put,
    };

    #[doc(hidden)]
    pub use self::InFlightKey as Place;
}

pub mod key_log {
    pub use crate::machine::queues::keys::key_log::{KeyIndexEntry, load, put, trim};

    #[doc(hidden)]
    pub use self::KeyIndexEntry as Keyed;
}

pub mod level {
    pub use crate::machine::base::keys::level::{load, put};
}

pub mod live_setting {
    pub use crate::machine::catalog::keys::live_setting::{LiveSetting, load, put};
}

pub mod membership {
    pub use crate::machine::base::keys::membership::{load, put};
}

pub mod message_key {
    pub use crate::machine::queues::keys::message_key::{
        CHUNK_MAX, blocks, delete, find, load, put,
    };
}

pub mod next_ids {
    pub use crate::machine::base::keys::next_ids::{NextIds, load, put};
}

pub mod progress {
    pub use crate::machine::subscriptions::keys::progress::{ProgressKey, load, put};

    #[doc(hidden)]
    pub use self::ProgressKey as Place;
}

pub mod queue_head {
    pub use crate::machine::catalog::keys::queue_head::{QueueHead, load, put};
}

pub mod quota {
    pub use crate::machine::catalog::keys::quota::{delete, load, put};
}

pub mod recalled {
    pub use crate::machine::timers::keys::recalled::{delete, due_before, get, put};
}

pub mod redrive {
    pub use crate::machine::dead_letters::keys::redrive::{load, put};
}

pub mod reset {
    pub use crate::machine::subscriptions::keys::reset::{Reset, load, put};
}

pub mod resolution {
    pub use crate::machine::transactions::keys::resolution::{Resolution, delete, load, put};
}

pub mod retained {
    pub use crate::machine::queues::keys::retained::{
        LiveRefs, RetentionCounters, delete_start, load, load_counters, load_starts, put,
        put_counters, put_start,
    };

    #[doc(hidden)]
    pub use self::{
        LiveRefs as Live, RetentionCounters as Mark, load_counters as mark,
        put_counters as put_mark,
    };
}

pub mod setting {
    pub use crate::machine::catalog::keys::setting::{delete, load, put};
}

pub mod timer {
    pub use crate::machine::timers::keys::timer::{Timer, delete, get, put, scan};
}

pub mod timer_counts {
    pub use crate::machine::timers::keys::timer_counts::{
        Counters, load, load_pending, put, put_pending,
    };
}

pub mod topic {
    pub use crate::machine::catalog::keys::topic::{load, put};
}

pub mod topic_standing {
    pub use crate::machine::catalog::keys::topic_metadata::{TopicMetadata, load, put};

    #[doc(hidden)]
    pub use self::TopicMetadata as TopicStanding;
}
