//! Sends whose broker group follows from a message group or a deduplication key, and the steps of
//! handing those over.
//!
//! A topic that deduplicates takes `KeyedSend` (`keyed_send`), whose rules are in `repeats`. At
//! feature level 9 it takes a `PlacedSend` with keys (`send`). Both end in `store`.

pub(crate) mod commands;
mod handover;
mod keyed_send;
#[cfg(test)]
mod keyed_send_test;
pub(crate) mod repeats;
mod send;
#[cfg(test)]
pub(super) mod send_test;
mod store;
mod window;
