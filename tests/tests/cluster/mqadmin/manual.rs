//! Generates `docs/operations/mqadmin.md` and its pages from the help texts and the tour's output.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tests::binaries::{self, repository};

const HEAD: &str = "\
# mqadmin

Names and flags are those of RocketMQ's tool; a command that is [renamed or not needed](../migration/commands.md) here says so. `mqadmin help COMMAND` shows the flags and an example. Backups are [restored](restore.md) by `broker restore`.

- Tables show control characters as escapes. `--json` prints one exact JSON document; its keys are stable, and new ones may be added.
- Sizes and durations take [units](settings.md#sizes-durations-and-paths): `--retentionMs 72h`, `--bytes 10MiB`.
- Every flag for a time takes `now`, `-1h`, `+30m`, `2026-01-02`, `'2026-01-02 10:00:00.000'`, RFC 3339, milliseconds since 1970, or RocketMQ's `yyyy-MM-dd#HH:mm:ss:SSS` and `yyyyMMddHHmmss`. So it takes any time that `mqadmin` prints. A time without an offset is in `--timeZone`, and a date means its midnight.
- Read-only commands create nothing. An unknown topic or consumer group is an error that suggests the nearest name; `deleteTopic`, `deleteSubGroup` and `updateQuota` only warn.
- `--watch [SECONDS]` repeats a read-only command.
- Irreversible commands ask for confirmation; `--yes` skips it, and is required without a terminal.
- Exit codes: 0 success, 1 rejected, 2 usage error, 3 not applied (retryable), 4 outcome unknown (check before retrying), 5 `apply --dryRun` found a difference.
- With `--json`, an error is the last line of standard error: `{\"error\":{\"exit_code\":3,\"kind\":\"not_applied\",\"message\":\"...\"}}`. Its kind is `rejected`, `failed` (any other error with code 1), `usage`, `not_applied` or `outcome_unknown`.
- Long operations show their progress on a terminal.
- For shell completion: `mqadmin completion bash > /etc/bash_completion.d/mqadmin`.

These pages are generated, with output from a cluster of three nodes: `MQADMIN_WRITE=manual make test ONLY=every_command_does`.
";
const COMMON_HEAD: &str = "
## Flags of every command

See also [credentials, TLS and profiles](security.md#credentials-and-tls-for-the-tools), and [failover](addresses.md#failover-of-mqadmin).
";
/// The maximum number of output lines shown for a command.
const LINES: usize = 14;

/// The page of each group of commands in `mqadmin --help`.
const PAGES: [&str; 10] = [
    "topics",
    "messages",
    "consumers",
    "monitoring",
    "replicas",
    "brokers",
    "backup",
    "standby",
    "tier",
    "security",
];

/// A command line and its output, by command.
type Examples = BTreeMap<String, (String, String)>;

fn path(page: &str) -> PathBuf {
    repository().join(format!("docs/operations/{page}.md"))
}

pub(crate) fn examples() -> Examples {
    let mut examples = Examples::new();
    for file in PAGES {
        let text = fs::read_to_string(path(&format!("mqadmin/{file}"))).expect("a page");
        for block in text.split("```").filter_map(|block| block.strip_prefix("\n$ mqadmin ")) {
            let (line, output) = block.split_once('\n').expect("a command line");
            let name = line.split(' ').next().expect("a command");
            examples.insert(name.to_owned(), (line.to_owned(), output.to_owned()));
        }
    }
    examples
}

pub(crate) fn write(examples: &Examples) {
    for (path, text) in render(examples) {
        fs::create_dir_all(path.with_file_name("")).expect("a directory");
        fs::write(path, text).expect("the manual can be written");
    }
}

fn render(examples: &Examples) -> Vec<(PathBuf, String)> {
    let common = Help::of(&[]).flags;
    let mut pages = Vec::new();
    let mut index = [HEAD, COMMON_HEAD, &table(&common)].concat();
    for (file, (title, commands)) in PAGES.iter().zip(super::groups()) {
        index += &format!("\n## {title}\n\n| command | purpose |\n|---|---|\n");
        let mut text = format!(
            "# mqadmin: {}\n\nThe [index](../mqadmin.md) has the other commands, and the flags that all share.\n",
            title.to_lowercase()
        );
        for name in &commands {
            let Help { about, mut flags } = Help::of(&[name]);
            flags.retain(|flag| !common.contains(flag));
            index +=
                &format!("| [`{name}`](mqadmin/{file}.md#{}) | {about} |\n", name.to_lowercase());
            let (line, output) =
                examples.get(name).unwrap_or_else(|| panic!("{name} has no example"));
            text +=
                &format!("\n## `{name}`\n\n{about}.\n{}\n```\n$ mqadmin {line}\n", table(&flags));
            let more = output.lines().nth(LINES).map(|_| "...");
            for line in output.lines().take(LINES).chain(more).chain(["```"]) {
                text.extend([line.trim_end(), "\n"]);
            }
        }
        pages.push((path(&format!("mqadmin/{file}")), text));
    }
    pages.push((path("mqadmin"), index));
    pages
}

fn table(flags: &[(String, String)]) -> String {
    let mut text =
        String::from(if flags.is_empty() { "" } else { "\n| flag | effect |\n|---|---|\n" });
    for (flag, effect) in flags {
        text += &format!("| `{flag}` |{} |\n", effect.replace('|', "\\|").replace("=]", "]"));
    }
    text
}

struct Help {
    about: String,
    /// Each effect begins with a space, unless it is empty.
    flags: Vec<(String, String)>,
}

impl Help {
    fn of(command: &[&str]) -> Self {
        let help =
            Command::new(binaries::program("mqadmin")).env_clear().args(command).arg("-h").output();
        let help = String::from_utf8(help.expect("it runs").stdout).expect("text");
        let about = help.lines().take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ");
        let usage = help.lines().find(|line| line.starts_with("Usage:")).expect("a usage line");
        let lines = help.lines().skip_while(|line| !matches!(*line, "Arguments:" | "Options:"));
        let mut flags: Vec<(String, String)> = Vec::new();
        for line in
            lines.take_while(|line| *line != "Example:").filter(|line| line.starts_with(' '))
        {
            let mut effect = line.trim();
            if !line.starts_with("        ") {
                let (flag, rest) = effect.split_once("  ").unwrap_or((effect, ""));
                let long = flag.rsplit(", ").next().expect("a name");
                let required = if usage.contains(&format!(" {long}")) { " Required." } else { "" };
                flags.push((flag.replace(['<', '>'], ""), required.to_owned()));
                effect = rest;
            }
            let (_, text) = flags.last_mut().expect("a flag");
            text.extend(effect.split_whitespace().flat_map(|word| [" ", word]));
        }
        // The index explains these.
        flags.retain(|(flag, _)| {
            !["--help", "--version", "--watch", "--yes"].iter().any(|it| flag.contains(it))
        });
        Self { about, flags }
    }
}

#[test]
fn the_pages_have_the_current_flags() {
    for (path, text) in render(&examples()) {
        let is_current = fs::read_to_string(&path).is_ok_and(|written| written == text);
        assert!(is_current, "{} is outdated; mqadmin.md says how to generate it", path.display());
    }
}
