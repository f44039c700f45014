//! The replicated quotas.

mod apply;
pub(crate) mod quotas;
