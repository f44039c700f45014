//! Commands that no leader proposes. Stored logs and backups hold them, so their bytes and their
//! effects never change.
//!
//! The tags of `PutGroup` and `SwitchGroup` are only replayed too. Their structs are in `catalog`,
//! because leaders propose them as parts of `PutSetting`.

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
