//! Reads and changes users, and passes them to the gateway.

pub(crate) mod publish;
mod put;
mod view;
