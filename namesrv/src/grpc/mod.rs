//! The NameServer's gRPC services, apart from the access point.

mod registry;
pub(crate) mod standbys;

pub use registry::RegistryService;
