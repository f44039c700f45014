//! Evaluation of message filters on the leader. `proto::filter` defines their semantics.

mod cache;
mod sieve;

pub use cache::Compiled;
pub(crate) use sieve::{Sieve, Verdict, Verdicts};
