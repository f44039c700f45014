//! Runs the system tools that create networks and file systems.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::geteuid;

/// The `sbin` directories are not in every user's `PATH`.
fn find(program: &str) -> String {
    let directories = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];
    let found = directories.map(|directory| format!("{directory}/{program}"));
    found.into_iter().find(|path| Path::new(path).exists()).unwrap_or_else(|| program.to_owned())
}

/// A command that runs `program`.
#[must_use]
pub fn command(program: &str) -> Command {
    Command::new(find(program))
}

/// The arguments of `unshare` for new network and mount namespaces, as root or as any other user.
#[must_use]
pub fn unshare_arguments() -> &'static [&'static str] {
    if geteuid().is_root() {
        &["--net", "--mount"]
    } else {
        &["--net", "--mount", "--user", "--map-root-user"]
    }
}

/// Runs a tool, with `arguments` split at whitespace. An error includes its standard error.
pub fn run(program: &str, arguments: &str) -> Result<()> {
    output(program, arguments).map(drop)
}

/// Like [`run`], and returns the standard output.
pub fn output(program: &str, arguments: &str) -> Result<String> {
    run_input(program, arguments, "")
}

/// Like [`output`], with this standard input.
pub fn run_input(program: &str, arguments: &str, input: &str) -> Result<String> {
    let command_line = || format!("{program} {arguments}");
    let mut child = command(program)
        .args(arguments.split_ascii_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(command_line)?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).with_context(command_line)?;
    }
    let output = child.wait_with_output().with_context(command_line)?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {}: {}", command_line(), output.status, errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
