//! The gRPC server of an access point.

pub use super::{
    http2::{NoteDialled, NoteFn, builder},
    services::Services,
};
