//! Registration with NameServers.

pub use crate::registration::Registration;
