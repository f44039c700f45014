//! Benchmarks a cluster over the official protocol.

use std::process::ExitCode;

use cli::{bench, terminal};

#[tokio::main]
async fn main() -> ExitCode {
    let invocation = bench::Invocation::of_process();
    let as_json = invocation.as_json();
    terminal::finish("mqbench", invocation.run().await, as_json)
}
