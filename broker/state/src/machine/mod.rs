//! The deterministic state machine: the result of a broker group's replicated log.
//!
//! `State::apply_entries` takes committed entries and nothing else: no clock, randomness or network.
//! Unordered maps are looked up, never iterated. So replicas that applied the same entries return
//! the same outcomes and have equal digests, whatever the batching and the restarts.
//!
//! All state is in memory, except consume queues, dedup records, sealed message keys, distant
//! timers and object records. The changes of one or more calls of `apply` are written to the store
//! in one batch.

pub mod apply;
pub mod base;
pub mod catalog;
pub mod dead_letters;
mod deletion;
mod history;
pub mod lanes;
mod lite;
mod locks;
pub mod offsets;
mod placement;
mod pop;
pub mod queues;
mod replay;
mod retention;
pub mod rollouts;
mod state;
pub mod subscriptions;
pub mod tier;
pub mod timers;
mod traffic;
mod transactions;
mod users;
mod views;

pub use apply::adapter::{Machine, SharedState};
pub use apply::mark::Mark;
pub use apply::table::{Command, level_of, tag_named};
pub use base::hasher::Digest;
pub use base::keys::frontier::Frontier;
pub use base::outcome::{
    AckOutcome, AppendResult, Effect, Granted, LiteRejection, Location, Outcome, QueueReset,
    RecallOutcome, Rejection, ScheduleResult, StoredOnce, TimerId,
};
pub use catalog::commands::attributes::{AttributeRecord, Attributes};
pub use catalog::commands::deletions::{DeletionSubject, MissedDeletion};
pub use catalog::commands::groups::{Backoff, DeleteGroup, GroupConfig, PutGroup, SwitchGroup};
pub use catalog::commands::options::{OPTIONS_BYTES, PutGroupOptions, PutTopicOptions};
pub use catalog::commands::quotas::{PutQuota, Quota, QuotaTarget};
pub use catalog::commands::retention::{PutRetention, Retention};
pub use catalog::commands::settings::{
    PutLiveSetting, PutSetting, Setting, SettingKey, SettingKind,
};
pub use catalog::commands::spec::{
    PutGroupSpec, PutTopicSpec, PutWildcardGroup, Route, RouteKeys, Versioned,
};
pub use catalog::commands::topics::{
    AddSubscriptions, DeleteTopic, PutQueues, PutTopic, QueueCounts, RemoveDrainedTopic, Subscribe,
    TopicConfig,
};
pub use catalog::placements::writable_hosts;
pub use catalog::topics::TopicState;
pub use dead_letters::commands::{
    AppendDeadLetter, DEAD_LETTER_QUEUE, DeadLetter, MoveRetries, MovedRetry, Redrive,
    RedriveToGroup, ResendDeadLetters, SendBack, dead_letter_topic, is_dead_letter_topic,
};
pub use deletion::remove::Undrained;
pub use history::{AdmitReader, EndHistory, PutFormerReaders, RebuildTopic, ResumeHistory};
pub use lite::commands::{LiteAction, LiteCommand, LiteStart, SyncLite};
pub use lite::queues::BLOCK;
pub use locks::commands::QueueLocks;
pub use offsets::commands::{CommitOffset, FollowReset, ResetOffsets, ResetTo};
pub use offsets::keys::RestorePoint;
pub use placement::commands::{
    ConfirmPlacement, DedupKey, ExpireKeys, FinishHandover, KeyMode, KeyedSend, PlacedSend,
    RecordPurge, Sends,
};
pub use placement::repeats::KeyLookup;
pub use pop::commands::{OffsetsByQueue, Pick, Pop, PopInRollout, Redelivery};
pub use pop::fifo_commands::{FifoFresh, FifoPick, FifoRedelivery, PopFifo};
pub use queues::commands::{Append, AppendManyKeys, NewMessage};
pub use queues::entries::{MessageRef, QueueEntry};
pub use queues::keys::consume_queue::Checksum;
pub use queues::keys::key_window::KeyRecord;
pub use queues::keys::retained::LiveRefs;
pub use queues::keys::retry::Retry;
pub use queues::keys::send_key::SendKey;
pub use replay::{CloseQueues, PutFilters, RecordDeletion, RetireTopic};
pub use retention::commands::{
    Expire, ExpireUnread, ForgetTopic, KeepUnread, MAX_LISTED_GROUPS, RecordActivity, Reference,
    ReleaseSegments, Relocate, RelocatedMessage,
};
pub use state::replicated::State;
pub use subscriptions::DuePosition;
pub use subscriptions::commands::{
    Ack, ChangeInvisible, ConfirmDeliveries, Handle, Release, Renew, Requeue, RequeuedDelivery,
};
pub use subscriptions::keys::in_flight::Delivery;
pub use subscriptions::keys::reset::Reset;
pub use timers::commands::{AppendDelayed, DelayedMessage, Fire, Recall};
pub use traffic::commands::{Count, RecordTraffic, Series};
pub use traffic::keys::Span;
pub use traffic::state::{History, MAX_SERIES};
pub use transactions::commands::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, Orphan, ParkTransactions,
    Resolver, Verdict,
};
pub use users::commands::PutUser;
pub use views::copies::EntryKind;
pub use views::dead_letters::ReturnTarget;
pub use views::delivery::{DueDelivery, QueueProgress, RenewalCandidate};
pub use views::in_flight::{InFlightAt, UnrenewedResponse};
pub use views::lanes::{Share, Unfinished};
pub use views::lite::{LiteAvailability, LiteTopicStats};
pub use views::offsets::{Backlog, Consumption, ResetPlan};
pub use views::placement::HandoverMark;
pub use views::retention::{ExpiryBounds, MessageLocation, ReferenceCursor, RetentionStats};
pub use views::segments::Segment;
pub use views::timers::{PendingTimer, TimerPage};
pub use views::transactions::{Sender, Transaction, Unresolved};
pub use views::waiters::Waiter;
