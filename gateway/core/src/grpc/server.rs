//! The gRPC server of an access point.

#[doc(hidden)]
pub use super::http2::{AuthorityFn as NoteFn, AuthorityLayer as NoteDialled};
pub use super::{
    http2::{AuthorityFn, AuthorityLayer, builder},
    services::Services,
};
