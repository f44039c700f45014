//! Released names, kept as hidden aliases of their replacements.

#[doc(hidden)]
pub use crate::cluster::ClusterBuilder as Plan;
