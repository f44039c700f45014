//! Each promise at its bound: what is just allowed, and what is just too much.
//!
//! Whole histories are judged in `tests/suite`; these are short ones, of which one thing is asked.
//! Registers are judged by an algorithm, which is compared with its definition.

mod acl;
mod availability;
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
mod slice;
mod standstill;
mod story;
mod timeline;
mod txn;
mod verdict;
