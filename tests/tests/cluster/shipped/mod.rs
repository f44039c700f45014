//! Tests that hold only for the shipped build. `make test PROFILE=release` includes them.

mod archive;
mod fault_runs;
mod memory;
