//! The HTTP endpoints.

pub use crate::node::endpoints::NodeEndpoints;

#[doc(hidden)]
pub use self::NodeEndpoints as NodePages;
