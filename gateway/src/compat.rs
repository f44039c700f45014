//! Released names that were replaced.

#[doc(hidden)]
pub use crate::run_blocking as off_thread;

#[doc(hidden)]
pub mod pages {
    pub use crate::http_endpoints::{
        HttpEndpoints as Pages, serve, serve_with_transport as serve_over,
    };
}
