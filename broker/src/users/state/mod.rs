//! The replicated user records.

mod apply;
pub(crate) mod records;
