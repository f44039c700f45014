//! The `saw NAME -> OUTCOME` lines of scenario programs, and the files that list the expected ones.

use std::collections::{BTreeMap, BTreeSet};

/// The outcomes by name. Prints all other lines.
pub(crate) fn parse(output: &str) -> BTreeMap<String, String> {
    let mut outcomes = BTreeMap::new();
    for line in output.lines() {
        match line.strip_prefix("saw ").and_then(|line| line.split_once(" -> ")) {
            Some((name, outcome)) => drop(outcomes.insert(name.to_owned(), outcome.to_owned())),
            None => eprintln!("{line}"),
        }
    }
    outcomes
}

/// Asserts that this file of the repository has exactly these lines, apart from comments.
pub(crate) fn assert_listed(file: &str, found: &BTreeSet<String>) {
    let known = std::fs::read_to_string(tests::binaries::repository().join(file)).expect(file);
    let known = known.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let known: BTreeSet<String> = known.map(str::to_owned).collect();
    assert!(
        *found == known,
        "not in {file}: {:#?}\nlisted, but not found: {:#?}",
        found.difference(&known).collect::<Vec<_>>(),
        known.difference(found).collect::<Vec<_>>()
    );
}
