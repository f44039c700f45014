//! `mqadmin` and `mqbench` as programs.

mod cluster;
mod mqadmin;
mod mqbench;
mod mqbench_consume;
mod security;
mod shelf;
