//! Installs a client once for all test processes, and again when its sources change.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

/// Calls `install` with `directory` empty, unless that was installed from the same `sources`, a
/// file or a directory.
pub(crate) fn once(directory: &Path, sources: &Path, install: impl FnOnce()) {
    fs::create_dir_all(directory.parent().expect("a parent")).expect("a directory for clients");
    let lock = File::create(directory.with_added_extension("lock")).expect("a lock file");
    lock.lock().expect("a file lock");
    let stamp = directory.join("installed");
    let wanted = checksum(sources).to_string();
    if fs::read_to_string(&stamp).is_ok_and(|found| found == wanted) {
        return;
    }
    if directory.exists() {
        fs::remove_dir_all(directory).expect("an outdated installation can be removed");
    }
    fs::create_dir(directory).expect("a directory for the client");
    install();
    fs::write(stamp, wanted).expect("a stamp file");
}

fn checksum(path: &Path) -> u32 {
    let Ok(entries) = fs::read_dir(path) else {
        return crc32fast::hash(&fs::read(path).expect("a source file"));
    };
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    paths
        .filter(|path| !path.ends_with("target"))
        .fold(0, |sum, path| sum.wrapping_add(checksum(&path)))
}

/// Runs a step of an installation.
pub(crate) fn run(command: &mut Command, hint: &str) {
    let output = command.stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|e| panic!("{command:?}: {e}; {hint}"));
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed; {hint}\n{text}");
}

/// Compiles a Maven project into `directory`, with its dependencies.
pub(crate) fn maven(sources: &Path, directory: &Path, properties: &[String]) {
    once(directory, sources, || {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B"]).arg(format!("-Dout={}", directory.display())).args(properties);
        maven.args(["compile", "dependency:copy-dependencies"]).current_dir(sources);
        run(
            &mut maven,
            "a JDK of 17 or later and maven are needed; Maven Central must be reachable",
        );
    });
}
