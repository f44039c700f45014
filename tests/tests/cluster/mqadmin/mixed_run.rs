//! A command that changes something is in the mixed operator run, or has a reason why it is not.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use tests::binaries::{program, repository};

const LIST: &str = "jepsen/src/operator/mixed/commands.txt";

/// Only a read-only command can be repeated at an interval.
fn is_read_only(command: &str) -> bool {
    let help = Command::new(program("mqadmin")).args([command, "--help"]).output();
    String::from_utf8_lossy(&help.expect("it runs").stdout).contains("--watch [<SECONDS>]")
}

#[test]
fn every_changing_command_is_in_the_mixed_run_or_has_a_reason() {
    let list = fs::read_to_string(repository().join(LIST)).expect("the list");
    let mut unlisted: BTreeSet<_> =
        super::commands().into_iter().filter(|command| !is_read_only(command)).collect();

    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (commands, reason) = line.split_once(':').unwrap_or((line, ""));
        assert!(!reason.trim().is_empty(), "{LIST} gives no reason for {commands}");

        for command in commands.split_whitespace() {
            assert!(
                unlisted.remove(command),
                "{LIST}: {command} is unknown, read-only or listed twice"
            );
        }
    }

    assert!(unlisted.is_empty(), "add {unlisted:?} to the mixed run, or give a reason in {LIST}");
}
