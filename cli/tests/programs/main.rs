//! `mqadmin` and `mqbench` as programs.

mod mocks;
mod mqadmin;
mod mqbench;
mod mqbench_consume;
mod security;
