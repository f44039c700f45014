//! Changes settings, and applies them to this node.

pub(crate) mod classic;
mod live;
pub(crate) mod put;
pub(crate) mod tunables;
