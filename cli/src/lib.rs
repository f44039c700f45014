//! The command-line tools: `mqadmin` administers a cluster, and `mqbench` benchmarks one.
//!
//! All their code is in this library, so that it is compiled only once.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod admin;
pub mod bench;
mod connect;
mod failure;
mod output;
mod panic;
mod security;
mod terminal;
mod text_file;
mod yaml;

pub use panic::exit_on_panic;
