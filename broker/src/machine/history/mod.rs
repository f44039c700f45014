//! The new history of a restored broker group. See decision 30.

mod apply;
pub(crate) mod commands;

pub(crate) use commands::EndHistory;
