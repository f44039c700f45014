//! The routes of this node's own broker group, for its access point.

pub use crate::node::directory::publish_group;
pub use crate::operations::catalog::routes::{member, route};

#[doc(hidden)]
pub use self::publish_group as inform;
