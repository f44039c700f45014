//! Benchmarks a cluster over the official protocol.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_panic();
    proto::build_info::set_commit(option_env!("RAFTMQ_COMMIT"));
    cli::bench::main()
}
