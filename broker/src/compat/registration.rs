//! Registration with NameServers.

pub use crate::node::registration::Registration;
