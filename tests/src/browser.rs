//! The library with which the console's tests drive Chromium.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::{binaries, official};

/// The tests' scripts and their package files.
#[must_use]
pub fn scripts() -> PathBuf {
    binaries::repository().join("tests/tests/console")
}

/// The directory into which the library was installed, by this call if need be.
pub fn installed() -> &'static Path {
    static INSTALLED: OnceLock<PathBuf> = OnceLock::new();
    let directory = || binaries::target().join("clients/browser");
    INSTALLED.get_or_init(|| official::install_node(&scripts(), directory()))
}
