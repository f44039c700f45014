//! The manual: its links, its index, the README's commands, and the generated page.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use broker_service::{service_compat::config::Config, settings::EffectiveConfig};
use rustix::process::{Pid, WaitOptions, waitpid};
use tests::binaries::{self, repository};
use tests::cluster::CATCH_UP;
use tests::eventually;
use tests::network::on_loopback_only;
use tests::process::Process;
use tests::scratch::Scratch;

const CONFIGURATION: &str = "docs/operations/configuration.md";
const CONFIGURATION_HEAD: &str = "\
# Configuration reference

Set a key in a TOML file (`--config`) or with `--set KEY=VALUE`; common ones also have flags. \
`--print-config` shows the effective values, and `mqadmin getBrokerConfig` their origins.

Keys marked **Live** can be [changed at run time](settings.md#live-settings); the others take a \
restart. `tls.certificate_file` and `tls.certificates` are one setting on both servers, and so are \
`tls.key_file` and `tls.key`.

This page is generated: `MANUAL_WRITE=1 make test ONLY=manual::`.
";

fn pages_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let pages = entries.map(|entry| entry.expect("an entry").path()).flat_map(|path| match path {
        path if path.is_dir() => pages_in(&path),
        path if path.extension().is_some_and(|ending| ending == "md") => vec![path],
        _ => Vec::new(),
    });
    pages.collect()
}

/// The lines outside code blocks.
fn prose(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).expect("a page");
    text.split("```").step_by(2).flat_map(str::lines).map(str::to_owned).collect()
}

/// The file and the anchor of each link into the repository.
fn links(page: &Path) -> Vec<(PathBuf, String)> {
    let text = prose(page).join("\n");
    let targets = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    let resolve = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
        (file.canonicalize().unwrap_or(file), anchor.to_owned())
    };
    targets.filter(|target| !target.contains("://")).map(resolve).collect()
}

fn has_anchor(page: &Path, anchor: &str) -> bool {
    prose(page).iter().filter(|line| line.starts_with('#')).any(|heading| {
        let mut slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        slug == anchor
    })
}

#[test]
fn every_link_has_its_target() {
    let mut pages = pages_in(&repository().join("docs"));
    let others = [
        "README.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "jepsen/BUGS.md",
        "tests/clients/README.md",
    ];
    pages.extend(others.map(|page| repository().join(page)));
    let mut broken = Vec::new();
    for page in pages {
        for (file, anchor) in links(&page) {
            if !(file.exists() && (anchor.is_empty() || has_anchor(&file, &anchor))) {
                broken.push(format!("{}: {}#{anchor}", page.display(), file.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_index_links_to_every_page() {
    let index = repository().join("docs/README.md").canonicalize().expect("the index");
    let linked = links(&index);
    let mut pages = pages_in(&repository().join("docs").canonicalize().expect("the manual"));
    // Decisions are linked as a folder.
    pages.retain(|page| !page.parent().is_some_and(|folder| folder.ends_with("decisions")));
    pages.retain(|page| *page != index && !linked.iter().any(|(file, _)| file == page));
    assert!(pages.is_empty(), "{pages:#?}");
}

/// The output of `--print-config` as a table.
fn settings(binary: &str, arguments: &[&str], live: &[&str]) -> String {
    let mut command = Command::new(binaries::program(binary));
    let output =
        command.env_clear().env("HOME", "~").arg("--print-config").args(arguments).output();
    let output = output.expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let mut table = format!("\n## {binary}\n\n| key | default | effect |\n|---|---|---|\n");
    let mut section = String::new();
    let mut description = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let Some(comment) = line.strip_prefix("# ") {
            description.push(comment.to_owned());
        } else if let Some((key, value)) = line.split_once(" = ") {
            let value = value.trim_matches('"');
            // The default of `workers` depends on the machine.
            let is_default = key != "workers" && !value.is_empty() && !arguments.contains(&value);
            let default = if is_default { format!("`{value}` ") } else { String::new() };
            let effect = std::mem::take(&mut description).join(" ");
            let key = format!("{section}{key}");
            let live = if live.contains(&&*key) { "**Live.** " } else { "" };
            writeln!(table, "| `{key}` | {default}| {live}{effect} |").expect("a string");
        } else if let Some(name) = line.strip_prefix('[') {
            section = name.replace(']', ".");
        }
    }
    table
}

#[test]
fn the_configuration_reference_is_current() {
    let required = ["--broker-name", "a", "--node-id", "7", "--raft-peers", "7=127.0.0.1:40911"];
    let entries = EffectiveConfig::new(Config::dev().into()).entries(&BTreeMap::new());
    let live: Vec<&str> = entries.iter().filter(|it| it.live).map(|it| it.key).collect();
    let broker = settings("broker", &required, &live);
    let current = [CONFIGURATION_HEAD, &broker, &settings("namesrv", &[], &[])].concat();
    let page = repository().join(CONFIGURATION);
    if std::env::var_os("MANUAL_WRITE").is_some() {
        fs::write(&page, &current).expect("the page can be written");
    }
    let written = fs::read_to_string(page).unwrap_or_default();
    assert!(written == current, "run MANUAL_WRITE=1 make test ONLY=manual::");
}

/// The commands of the README's first section, and the alternatives on the page that it links to.
fn readme_commands() -> Vec<String> {
    let mut commands = commands_in("README.md", "Install, run, test");
    commands.extend(commands_in("docs/develop/building.md", "Other ways to run"));
    commands
}

/// The lines of a section's code blocks, and its code spans that are command lines. A `text` block
/// is output, and is skipped.
fn commands_in(page: &str, heading: &str) -> Vec<String> {
    const TOOLS: [&str; 6] = ["make ", "cargo ", "broker ", "namesrv ", "mqadmin ", "mqbench "];
    let text = fs::read_to_string(repository().join(page)).expect("a page");
    let section = text.split("\n## ").find(|section| section.starts_with(heading));
    let mut commands = Vec::new();
    for (at, part) in section.expect("the section").split("```").enumerate() {
        if at % 2 == 1 {
            if part.starts_with("text\n") {
                continue;
            }
            let lines = part.lines().skip(1).filter_map(|line| line.split('#').next());
            commands.extend(lines.map(str::trim).filter(|line| !line.is_empty()));
        } else {
            let spans = part.split('`').skip(1).step_by(2);
            commands.extend(spans.filter(|span| TOOLS.iter().any(|tool| span.starts_with(*tool))));
        }
    }
    commands.into_iter().map(str::to_owned).collect()
}

/// A command line in a shell whose `PATH` has only the binaries under test.
struct Shell(Process);

impl Shell {
    /// Starts it in a new directory, beside the RocketMQ files that the manual names.
    fn start(line: &str, directory: &Path) -> Self {
        fs::create_dir(directory).expect("a directory");
        fs::write(directory.join("broker.conf"), "brokerName=broker-a\n").expect("a file");
        fs::write(directory.join("namesrv.properties"), "listenPort=9876\n").expect("a file");
        let script = format!("cd \"$1\" && export HOME=\"$1\" PATH=\"$2\" && exec {line}");
        let arguments: Vec<OsString> = vec![
            "-c".into(),
            script.into(),
            "sh".into(),
            directory.as_os_str().to_owned(),
            binaries::program("mqadmin").with_file_name("").into_os_string(),
        ];
        let log = directory.join("output");
        let mut process = Process::new(line.to_owned(), PathBuf::from("/bin/sh"), arguments, log);
        process.start();
        Self(process)
    }

    async fn prints(&self, text: &str) {
        eventually(self.0.name(), CATCH_UP, async || {
            let output = self.0.log();
            if output.contains(text) { Ok(()) } else { Err(output) }
        })
        .await;
    }

    async fn succeeds(&mut self) {
        let status = self.0.exit(CATCH_UP).await.expect("it exits");
        assert!(status.success(), "{}: {status}\n{}", self.0.name(), self.0.log());
    }

    async fn stop(&mut self) {
        self.0.terminate();
        self.succeeds().await;
    }
}

impl Drop for Shell {
    /// SIGKILL would leave the servers of `localCluster` running after a failed test.
    fn drop(&mut self) {
        if self.0.is_running() {
            self.0.terminate();
            let pid = self.0.pid().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
            let _ = waitpid(pid, WaitOptions::empty());
        }
    }
}

/// Commands that build are not run, but their targets and packages must exist.
fn assert_buildable(line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    if words[0] == "make" {
        let makefile = fs::read_to_string(repository().join("Makefile")).expect("the Makefile");
        assert!(makefile.contains(&format!("\n{}:", words[1])), "{line}: no such target");
        return;
    }
    let (_, packages) = line.split_once("--locked ").expect("cargo install, with packages last");
    for package in packages.split(' ') {
        let manifest = fs::read_to_string(repository().join(package).join("Cargo.toml"));
        let name = format!("[package]\nname = \"{package}\"\n");
        assert!(manifest.is_ok_and(|text| text.contains(&name)), "{line}: no package {package}");
    }
}

/// The commands use the default ports, so they get a network namespace.
#[test]
fn the_readmes_commands_work() {
    on_loopback_only("manual::the_readmes_commands_work", async {
        let scratch = Scratch::new();
        let mut cluster = None;
        let mut servers = Vec::new();
        let mut clients = 0;
        for (at, line) in readme_commands().into_iter().enumerate() {
            let directory = scratch.path().join(at.to_string());
            if line.starts_with("make ") || line.starts_with("cargo ") {
                assert_buildable(&line);
            } else if line.starts_with("broker ") || line.starts_with("namesrv ") {
                servers.push((line, directory));
            } else if line.starts_with("mqadmin localCluster") {
                // As in all cluster tests, the machine's disk usage must not matter.
                let line = format!("{line} --set=log.disk_high=100 --set=log.disk_full=100");
                let shell = Shell::start(&line, &directory);
                shell.prints("RaftMQ is running at 127.0.0.1:9876").await;
                cluster = Some(shell);
            } else {
                Shell::start(&line, &directory).succeeds().await;
                clients += 1;
            }
        }
        assert!(clients > 0 && !servers.is_empty(), "{:#?}", readme_commands());
        cluster.expect("the README starts a local cluster").stop().await;

        for (line, directory) in servers {
            let mut shell = Shell::start(&line, &directory);
            let is_replica = line.contains("--raft-peers");
            shell.prints(if is_replica { "waiting for peers" } else { "serving" }).await;
            shell.0.kill();
        }
    });
}
