//! Administers a cluster, with the command names and flags of RocketMQ's `mqadmin`.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_panic();
    cli::admin::main()
}
