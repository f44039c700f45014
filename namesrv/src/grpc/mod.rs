//! The NameServer's gRPC services, apart from the access point.

mod registry;
mod standbys;

pub use self::{registry::RegistryService, standbys::StandbyService};
