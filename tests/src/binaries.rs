//! Paths of the binaries under test.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// Names a directory with `broker`, `namesrv`, `mqadmin` and `mqbench`, and keeps the tests from
/// building them.
const DIRECTORY: &str = "MQTEST_BIN_DIR";

/// The path of the binary `name`.
///
/// Builds the workspace's binaries once per test process, so that `cargo test` never runs stale
/// ones; after `make test PROFILE=release` has built them this takes a fraction of a second.
///
/// # Panics
/// When they do not build, or when the named directory does not hold the binary.
#[must_use]
pub fn program(name: &str) -> PathBuf {
    let path = std::env::var_os(DIRECTORY).map_or_else(built, PathBuf::from).join(name);
    assert!(
        path.exists(),
        "{} does not exist: run `make programs`, or name another directory with {DIRECTORY}",
        path.display()
    );
    path
}

/// The root of the repository.
#[must_use]
pub fn repository() -> PathBuf {
    let tests = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    tests.parent().expect("the tests crate lies in the workspace").to_owned()
}

/// Cargo's target directory, where tests install their clients.
#[must_use]
pub fn target() -> PathBuf {
    let profile = profile_directory();
    profile.parent().expect("the profile's directory lies in the target directory").to_owned()
}

/// The directory of the running program's own profile: `target/debug` or `target/release`.
#[must_use]
pub fn profile_directory() -> PathBuf {
    let program = std::env::current_exe().expect("a process knows its program");
    let directory = program.parent().expect("a program lies in a directory");

    // Cargo leaves a test in `build/PACKAGE/HASH/out`.
    let levels = if directory.ends_with("out") { 4 } else { 0 };
    directory.ancestors().nth(levels).expect("the profile's directory").to_owned()
}

fn built() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(build).clone()
}

fn build() -> PathBuf {
    let mut make = Command::new("make");
    make.args(["--silent", "programs"]).current_dir(repository());
    // Cargo sets these for the test; a build script that watches one would run again.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            make.env_remove(&*name);
        }
    }
    let status = make.env("CARGO_TARGET_DIR", target()).status().expect("make runs");
    assert!(status.success(), "the binaries under test do not build");
    target().join("programs")
}

/// The feature level that these binaries understand.
pub const LEVEL: u32 = proto::build_info::FEATURE_LEVEL;
