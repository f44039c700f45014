//! Simulations are deterministic, pass without an injected bug, and fail with one.

use std::path::Path;
use std::process::{Command, Output};

fn simulate(args: &[&str]) -> Output {
    let jepsen = Path::new(env!("CARGO_BIN_EXE_jepsen-sim")).with_file_name("jepsen");

    let output = Command::new(jepsen).arg("sim").args(args).output();
    output.expect("`make test` has built `jepsen` beside the simulator")
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn seeds_are_deterministic_and_pass() {
    let output = simulate(&["--seeds", "1..5", "--jobs", "2", "--time", "8", "--meta"]);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.ends_with("4 passed, 0 failed, 0 skipped\n"), "{text}");
}

#[test]
fn histories_of_two_regions_pass_and_use_every_command() {
    let output = simulate(&["--histories", "--seeds", "1..11", "--jobs", "2"]);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(0), "{text}");

    // A summary names only the commands that have succeeded.
    let expected = [
        "promoteStandby",
        "switchToStandby",
        "resumeRegion",
        "exportLostMessages",
        "rejoinStandby",
        "addLearner",
        "promotions",
        "demotions",
        "removePeer",
        "replacePeer",
        "abandoned failovers",
        "interruptions",
        "snapshots",
    ];
    for name in expected {
        assert!(text.contains(name), "no seed counts {name}: {text}");
    }
}

#[test]
fn a_history_is_deterministic() {
    let output = simulate(&["--histories", "--seed", "15", "--time", "6", "--meta"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
}

#[test]
fn an_unsynced_vote_is_found_and_its_seed_is_printed() {
    let output = simulate(&["--seeds", "1..9", "--jobs", "2", "--bug", "B04"]);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("revokes Vote"), "{text}");
    assert!(text.contains("REPRODUCE: jepsen sim --seed "), "{text}");
}

#[test]
fn an_applied_index_that_is_durable_before_the_state_is_found() {
    let output = simulate(&["--seeds", "1..5", "--jobs", "2", "--bug", "B07"]);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
}

#[test]
fn wrong_usage_exits_with_64() {
    for args in [&["--seeds", "7..3"][..], &["--seed", "1", "--bug", "B99"], &[]] {
        assert_eq!(simulate(args).status.code(), Some(64), "{args:?}");
    }
}
