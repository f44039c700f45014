//! Administers a cluster, with the command names and flags of RocketMQ's `mqadmin`.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_panic();
    proto::build_info::set_commit(option_env!("RAFTMQ_COMMIT"));
    cli::admin::main()
}
