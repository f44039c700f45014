//! The hop of `AlterSpec` and `ListSpecs`: the stored parts of specifications on the wire.

mod alter;
mod list;

pub(super) use alter::alter;
pub(crate) use alter::command;
pub(crate) use list::list;
pub(super) use list::respond;
