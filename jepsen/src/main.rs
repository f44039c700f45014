//! The entry point of the `jepsen` binary.

/// Clients and brokers share the CPUs; see docs/decisions/0008-an-allocator-of-its-own.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    jepsen::cli::main()
}
