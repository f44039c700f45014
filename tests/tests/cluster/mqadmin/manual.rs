//! `docs/operations/mqadmin.md`: what each command is for and what it prints.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tests::binaries::{self, repository};

const HEAD: &str = "\
# mqadmin

Names and flags are those of RocketMQ's tool; a command that is renamed or not needed here says so. `mqadmin help COMMAND` shows the flags and an example.

- `-n` takes any NameServers or brokers (`NAMESRV_ADDR`, 127.0.0.1:9876).
- `-c` limits a command to one cluster, and `--timeZone` sets the time zone (UTC by default).
- `--credentials-file` signs requests and `--tls-ca-file` turns TLS on: see [deploy.md](deploy.md#credentials-and-tls-for-the-tools) and [security.md](security.md).
- Tables show control characters as escapes; `--json` is exact.
- `--json` prints one JSON document. Its keys are stable; new ones may be added.
- `--watch [SECONDS]` repeats a read-only command.
- Irreversible commands ask for confirmation; `--yes` skips it, and is required without a terminal.
- Exit codes: 0 success, 1 rejected, 2 usage error, 3 not applied (retryable), 4 outcome unknown (check before retrying).
- Long operations show their progress on a terminal.
- `mqadmin completion bash > /etc/bash_completion.d/mqadmin` (or zsh, fish, elvish, powershell).

`broker restore` restores a backup, see [restore.md](restore.md). The output below is from a cluster of three nodes.
";
/// Lines of one command's output that are shown.
const LINES: usize = 60;

fn path() -> PathBuf {
    repository().join("docs/operations/mqadmin.md")
}

/// The commands that have a section.
pub(crate) fn shown() -> Vec<String> {
    let text = fs::read_to_string(path()).expect("the manual");
    let titles = text.lines().filter_map(|line| line.strip_prefix("## "));
    titles.map(|title| title.trim_matches('`').to_owned()).collect()
}

/// One section for each command, in the order of the help.
pub(crate) fn write(commands: &[String], printed: &BTreeMap<String, (String, String)>) {
    let mut text = HEAD.to_owned();
    for name in commands {
        let (line, output) = printed.get(name).unwrap_or_else(|| panic!("{name} was not tried"));
        text.push_str(&format!("\n## `{name}`\n\n{}\n\n```\n$ mqadmin {line}\n", about(name)));
        for line in output.lines().take(LINES) {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        if output.lines().count() > LINES {
            text.push_str("...\n");
        }
        text.push_str("```\n");
    }
    fs::write(path(), text).expect("the manual can be written");
}

/// What the command says of itself.
fn about(name: &str) -> String {
    let help = Command::new(binaries::program("mqadmin")).args([name, "--help"]).output();
    let help = String::from_utf8(help.expect("it runs").stdout).expect("text");
    help.lines().take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}
