//! The leader's operations on delayed messages.

pub(crate) mod list;
mod send;
mod view;
