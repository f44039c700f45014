//! The replicated settings and their versions.

pub(crate) mod live;
mod put;
mod put_live;
pub(crate) mod versions;
