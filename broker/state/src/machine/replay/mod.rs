//! Commands that no leader proposes. Stored logs and backups hold them, so their bytes and their
//! effects never change.
//!
//! The tags of `PutGroup`, `SwitchGroup` and `PutAttributes` are only replayed too. Their structs stay
//! with the code that applies `PutGroupSpec` and `PutTopicSpec`, which have the same effects.

mod close_queues;
mod put_filters;
mod record_deletion;
#[cfg(test)]
mod record_deletion_test;
mod retire_topic;

pub use close_queues::CloseQueues;
pub use put_filters::PutFilters;
pub use record_deletion::RecordDeletion;
pub use retire_topic::RetireTopic;
