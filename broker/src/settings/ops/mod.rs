//! Changes settings, and applies them to this node.

mod live;
mod put;
pub(crate) mod tunables;
