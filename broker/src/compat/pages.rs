//! The HTTP endpoints.

pub use crate::pages::NodeEndpoints;

#[doc(hidden)]
pub use self::NodeEndpoints as NodePages;
