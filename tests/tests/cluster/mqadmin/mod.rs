//! Every command of `mqadmin` against a real cluster: that it works, its JSON output, and its entry
//! in the manual.
//!
//! `schema.txt` holds the keys of each command's JSON. Removing or renaming a key breaks scripts:
//! change the file on purpose. `MQADMIN_WRITE=schema` rewrites it, and `MQADMIN_WRITE=manual`
//! writes `docs/operations/mqadmin.md` and its pages with the commands' output.

mod catch_up;
mod deletions;
mod dry_runs;
mod expire_unread;
mod extend_topics;
mod failover;
mod findings;
mod holds;
mod import_conflicts;
mod import_metadata;
mod import_rate;
mod large_files;
mod local_cluster;
mod manual;
mod messages;
mod mixed_run;
mod redrive;
mod reports;
mod retention;
mod round_trip;
mod running;
mod shell;
mod skip_retries;
mod specs;
mod tail;
mod terminal;
mod tier;
mod tour;
mod typos;
mod units;

use std::collections::BTreeSet;
use std::process::Command;

use tests::binaries;

/// The headings of `mqadmin --help`, each with the names of its commands.
fn groups() -> Vec<(String, Vec<String>)> {
    let help = Command::new(binaries::program("mqadmin")).arg("--help").output();
    let help = String::from_utf8(help.expect("it runs").stdout).expect("text");
    let sections = help.split("\n\n").filter_map(|section| section.split_once(":\n"));
    let names = |lines: &str| {
        let first_lines = lines.lines().filter(|line| !line.starts_with("   "));
        first_lines.filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect()
    };
    let groups = sections.take_while(|(heading, _)| *heading != "Options");
    groups.map(|(heading, lines)| (heading.to_owned(), names(lines))).collect()
}

fn commands() -> Vec<String> {
    groups().into_iter().flat_map(|(_, names)| names).collect()
}

/// Every command needs a step in the tour, a schema and an entry in the manual.
#[test]
fn every_command_is_tested_and_documented() {
    let commands = commands();
    assert!(commands.len() > 50, "{commands:?}");
    let schema = tour::schema();
    let shown: BTreeSet<String> = manual::examples().into_keys().collect();
    for name in &commands {
        assert!(schema.contains_key(name), "{name} has no line in schema.txt: add it to tour.rs");
        assert!(shown.contains(name), "{name} is not in the manual: generate it again");
    }
    for name in schema.keys().chain(&shown) {
        assert!(commands.contains(name), "there is no command {name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_does_its_work() {
    tour::Tour::begin().await.run().await;
}
