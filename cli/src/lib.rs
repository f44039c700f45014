//! The command-line tools: `mqadmin` administers a cluster, and `mqbench` benchmarks one.
//!
//! All their code is in this library, so that tests can call it and it is compiled only once.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod admin;
pub mod bench;
pub mod connect;
pub mod failure;
pub mod output;
mod panic;
mod security;
pub mod terminal;
mod text_file;
mod yaml;

#[doc(hidden)]
pub use panic::exit_on_panic;
