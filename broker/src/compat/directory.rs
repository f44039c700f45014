//! The routes of this node's own broker group, for its access point.

pub use crate::node::directory::{member, publish_group, route};

#[doc(hidden)]
pub use self::publish_group as inform;
