//! The hop of `AlterSpec` and `ListSpecs`: the stored parts of specifications on the wire.

mod alter;
mod list;

pub(super) use alter::alter;
pub use alter::command;
pub use list::list;
pub(super) use list::respond;
