//! The operations that requests call, and the background tasks of the leader. Each feature is a
//! struct that holds its volatile state and the features below it that it calls.

pub mod broker;
pub mod catalog;
pub mod clients;
pub mod dead_letters;
pub mod delivery;
pub mod handover;
mod lanes;
pub mod lite;
pub mod messages;
pub mod offsets;
pub mod pull;
pub mod queries;
mod quotas;
pub mod retention;
pub(crate) mod rollouts;
pub(crate) mod send;
pub mod tier;
pub mod timers;
pub mod traces;
pub mod traffic;
pub mod transactions;
pub mod users;

pub use broker::Broker;
pub use catalog::routes::route;
pub use catalog::topics::TopicSpec;
pub(crate) use offsets::commit::OffsetSpec;
pub(crate) use pull::output::Format;
pub(crate) use pull::request::pulling_time;
pub(crate) use queries::query::{MessageQuery, Query};
pub use retention::rules::retention_time;
