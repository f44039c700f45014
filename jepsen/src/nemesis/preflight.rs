//! Checks that the machine and the binaries support the requested faults.

use std::path::Path;
use std::process::{Command, Stdio};

use super::{Class, Need};
use crate::cli::abilities;
use crate::db::process::with_fault_hooks;

/// Whether the broker in `programs` supports fault injection. A missing broker is reported
/// elsewhere.
fn has_fault_hooks(programs: &Path) -> bool {
    let mut command = Command::new(with_fault_hooks(&programs.join("broker")));
    command.args(["--dev", "--set", "fault.hold=after Append 1s", "--print-config"]);
    let status = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.map_or(true, |status| status.success())
}

/// One line for each capability that these faults need, and that the machine or the binaries lack.
#[must_use]
pub fn missing(classes: &[Class], programs: &Path) -> Vec<String> {
    let all = abilities();
    let needed = classes.iter().map(|c| (c.name(), c.need().abilities())).chain([
        // Every run connects its nodes through a virtual switch.
        ("every run", ["network name spaces", "virtual cables", "nftables"].as_slice()),
    ]);
    let mut missing = Vec::new();
    for (subject, names) in needed {
        for ability in all.iter().filter(|a| names.contains(&a.name) && !a.able) {
            missing.push(format!("{subject} needs {}: {}", ability.name, ability.detail));
        }
    }
    let hooked = classes.iter().find(|class| class.need() == Need::Build);
    if let Some(class) = hooked.filter(|_| !has_fault_hooks(programs)) {
        let class = class.name();
        let directory = programs.display();
        missing.push(format!("{class} needs broker-faults in {directory}: run `make build`"));
    }
    missing
}
