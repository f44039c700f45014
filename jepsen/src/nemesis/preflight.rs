//! Checks that the machine and the binaries support the requested faults.

use std::path::Path;
use std::process::{Command, Stdio};

use super::{Class, Need};
use crate::cli::abilities;
use crate::db::process::with_fault_hooks;

/// Whether the broker among these programs fails when it is told to. One that is not there is for others
/// to miss.
fn can_fail(programs: &Path) -> bool {
    let mut asked = Command::new(with_fault_hooks(&programs.join("broker")));
    asked.args(["--dev", "--set", "fault.hold=after Append 1s", "--print-config"]);
    let asked = asked.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    asked.map_or(true, |status| status.success())
}

/// Why this machine cannot make one of these faults, with these programs: one line for each ability that
/// is missing.
#[must_use]
pub fn missing(classes: &[Class], programs: &Path) -> Vec<String> {
    let all = abilities();
    let needed = classes.iter().map(|c| (c.name(), c.need().abilities())).chain([
        // Nodes are machines on a switch in every run.
        ("every run", ["network name spaces", "virtual cables", "nftables"].as_slice()),
    ]);
    let mut missing = Vec::new();
    for (who, names) in needed {
        for ability in all.iter().filter(|a| names.contains(&a.name) && !a.able) {
            missing.push(format!("{who} needs {}: {}", ability.name, ability.detail));
        }
    }
    let staged = classes.iter().find(|class| class.need() == Need::Build);
    if let Some(class) = staged.filter(|_| !can_fail(programs)) {
        let (class, place) = (class.name(), programs.display());
        missing.push(format!("{class} needs broker-faults in {place}: run `make build`"));
    }
    missing
}
