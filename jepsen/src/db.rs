//! The system under test (Jepsen's DB): its processes, their disks and their status.

pub mod arguments;
mod boot;
mod cluster;
pub mod disk;
pub mod http;
mod member;
mod memory;
pub mod process;
pub mod status;
mod torn;

pub use cluster::{Cluster, ClusterConfig};
pub use disk::Disk;
pub use member::Member;
pub use memory::Memory;
pub use torn::{COMMAND as TORN_DISK, Torn, serve as serve_torn_disk};
