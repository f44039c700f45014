//! Benchmarks a cluster over the official protocol.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::bench::main()
}
