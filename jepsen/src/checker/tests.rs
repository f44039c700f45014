//! Boundary tests of each guarantee: the last valid case and the first invalid one.
//!
//! These use short histories with one property each; `tests/suite` checks complete ones. The
//! register algorithms are compared with the definition of linearizability.

mod acl;
mod availability;
mod builder;
mod coverage;
mod delay;
mod fifo;
mod lifecycle;
mod logs;
mod messages;
mod meta;
mod offset;
mod queue;
mod rebalance;
mod registers;
mod results;
mod slice;
mod standstill;
mod timeline;
mod txn;
