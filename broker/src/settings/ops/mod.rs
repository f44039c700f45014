//! Changes settings, and applies them to this node.

pub(crate) mod classic;
mod live;
mod put;
pub(crate) mod tunables;
