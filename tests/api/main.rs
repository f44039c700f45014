//! Uses every public item of 7ab3c98, d5a7a05, b7540ee, d30c201 and bf8fbf9, so that a break of
//! their API does not compile.
//!
//! An error here means that the change breaks programs written against a release: undo the
//! break, and leave the generated files as they are. See CONTRIBUTING.md.

#![allow(warnings, clippy::all, reason = "generated code that is never run")]

fn value<T>() -> T {
    unreachable!()
}

#[rustfmt::skip]
mod generated {
    mod broker;
    mod cli;
    mod commitlog;
    mod gateway;
    mod jepsen;
    mod namesrv;
    mod proto;
    mod raft;
    mod raftmq_backup;
    mod raftmq_client;
    mod raftmq_console;
    mod tests;
}
