//! Shared definitions for standbys, used by the replicas, the backup and the tools.

use crate::standby_rpc::Standing;

/// A failover moves a broker group to a higher multiple of this many terms. At one election a
/// second, a failover epoch lasts 31 years.
const TERMS_PER_FAILOVER_EPOCH: u64 = 1_000_000_000;

/// The failover epoch of a Raft term. Each failover begins a higher one.
pub const fn epoch_of(term: u64) -> u64 {
    term / TERMS_PER_FAILOVER_EPOCH
}

/// The lowest term of a failover epoch.
pub const fn first_term(epoch: u64) -> u64 {
    epoch * TERMS_PER_FAILOVER_EPOCH
}

/// The word for a standing in output and in JSON.
pub fn standing_name(standing: Standing) -> &'static str {
    match standing {
        Standing::Unspecified => "unknown",
        Standing::Active => "active",
        Standing::Standby => "standby",
        Standing::Promoting => "promoting",
        Standing::Superseded => "superseded",
    }
}
