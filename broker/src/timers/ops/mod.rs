//! The leader's operations on delayed messages.

mod cancel;
pub(crate) mod list;
mod send;
mod view;
