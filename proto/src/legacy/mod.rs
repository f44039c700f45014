//! The wire forms of 0.1.5, which put some data into spare bits and metadata.
//!
//! Each value has a declared field. A sender writes both forms and a receiver reads either, so that
//! a cluster upgrades node by node. A form goes when 0.1.5 is no longer a supported peer.

mod delivery_report;
pub mod raft_metadata;
pub mod registration;
