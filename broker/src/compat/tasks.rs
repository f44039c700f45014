//! The leader's background tasks.

pub use crate::{delivery::tasks::auto_renew::renew_until, node::tasks::start};
