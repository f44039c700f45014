//! Sends whose broker group follows from a message group or a deduplication key, and the steps of
//! handing those over. Feature level 9.

pub(crate) mod commands;
mod handover;
mod send;
#[cfg(test)]
mod send_test;
