//! Administers a cluster, with the command names and flags of RocketMQ's `mqadmin`.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::admin::main()
}
