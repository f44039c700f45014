//! Audits administrative changes at the node that receives them. docs/operations/audit.md has the
//! fields.

pub(super) mod changes;
mod json;
mod operations;
mod record;
mod rpcs;
mod values;

pub use self::record::{Origin, Record, UNKNOWN, audit_backup, audit_broker_change};
pub(super) use self::{json::to_json, rpcs::audited};
