//! Applies the commands of retention, and counts the references into each segment.

mod expire;
mod relocate;
pub(crate) mod retained;
mod unread;
pub(crate) mod view;
