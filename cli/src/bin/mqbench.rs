//! Benchmarks a cluster over the official protocol.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_panic();
    cli::bench::main()
}
