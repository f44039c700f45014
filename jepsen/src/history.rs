//! The history of a fault run: client invocations, their completions, and nemesis operations.
//!
//! A run is a directory: `test.json` ([`Plan`]) holds its parameters, and `history.jsonl` one
//! [`Event`] per line. Times are nanoseconds since the start of the run. They come from one
//! monotonic clock in the process that hosts all clients, so they are comparable across clients.
//!
//! ```text
//! {"index":0,"time":1203345,"process":3,"type":"invoke","f":"send","value":{"key":0,"ids":[7]}}
//! {"index":1,"time":4410021,"process":3,"type":"ok","f":"send","value":{"offsets":[887]}}
//! {"index":2,"time":4500000,"process":7,"type":"invoke","f":"query","value":{"group":"g","key":0}}
//! {"index":3,"time":7500000,"process":7,"type":"fail","f":"query","error":{"code":50002,"text":"no leader"}}
//! {"index":4,"time":6000000,"process":"nemesis","type":"info","f":"kill","value":{"fault":1,"targets":["n1"],"phase":"installed","leader":true}}
//! ```
//!
//! `type` is Jepsen's: `ok` means that the operation happened, `fail` that it did not and never
//! will, and `info` that it may have happened or may yet. A process is never reused after `info`.
//! An invocation without a completion counts as `info`.

mod call;
mod event;
mod fault;
mod line;
mod observation;
mod ops;
mod plan;
mod response;
mod writer;

pub use call::{Call, Change, Key, Resolution, Revocation};
pub use event::{Body, Event, Failure, Process};
pub use fault::{Fault, Phase};
pub use line::{Error, events, read};
pub use observation::Observation;
pub use ops::{Op, Outcome, Record, Timestamped, Unpaired};
pub use plan::{Group, Limits, MinCoverage, Plan, Queue, Workload};
pub use response::{Delivery, Entry, Response};
pub use writer::Writer;

pub use crate::accounting::Message;

/// The prefix of topics whose message groups are lite topics.
pub(crate) const LITE: &str = "lite";

/// The name of one of a sender's message groups.
pub(crate) fn message_group(sender: u32, nth: u32) -> String {
    format!("p{sender}-{nth}")
}
