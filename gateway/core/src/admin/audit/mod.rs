//! Audits administrative changes at the node that receives them. docs/operations/audit.md has the
//! fields.

pub(super) mod changes;
mod json;
pub(crate) mod record;
mod rpcs;
mod values;

pub use self::record::{Origin, audit_backup};
pub use self::record::{Record, UNKNOWN};
pub(super) use self::{json::to_json, rpcs::audited};
