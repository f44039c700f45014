//! The NameServer's gRPC services, apart from the access point.

mod registry;

pub use registry::RegistryService;
