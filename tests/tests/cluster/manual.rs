//! The manual: its links and indexes, the README's commands, translations, and the generated page.

mod readme;
mod translations;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use broker_service::settings::{Config, EffectiveConfig};
use tests::binaries::{self, repository};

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

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

fn pages_in(directory: &Path) -> Vec<PathBuf> {
    let mut files = files_in(directory);
    files.retain(|file| file.extension().is_some_and(|ending| ending == "md"));
    files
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
fn an_index_links_to_every_page() {
    let manual = repository().join("docs").canonicalize().expect("the manual");
    let index = manual.join("README.md");
    let indexes = ["README.md", "internals/README.md", "decisions/README.md", "zh/README.md"];
    let linked = indexes.map(|index| links(&manual.join(index))).concat();

    let mut pages = pages_in(&manual);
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
    let entries = EffectiveConfig::from(Config::dev()).entries(&BTreeMap::new());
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
