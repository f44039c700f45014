//! Applies the commands of offsets, and answers queries about them.

mod commit;
mod reset;
mod restore;
pub(crate) mod view;
