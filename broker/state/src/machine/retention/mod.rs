//! Expires and relocates messages.

pub(crate) mod commands;
mod expire;
mod readers;
mod release;
mod relocate;

pub(crate) use commands::{
    Expire, ExpireUnread, ForgetTopic, KeepUnread, RecordActivity, Reference, ReleaseSegments,
    Relocate,
};
