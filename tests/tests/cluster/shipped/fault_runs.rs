//! `jepsen run` against real clusters: its record, its clean-up and its exit codes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use jepsen::checker::{Validity, check};
use jepsen::cli::RunDir;
use jepsen::history::Observation;
use jepsen::nemesis::{Class, Schedule, missing};
use tests::binaries::program;
use tests::cluster::alone;
use tests::process::run_to_end;
use tests::{eventually, scratch::Scratch};

/// Time for a short run with its setup and checks, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Paths of the binaries under test.
fn programs() -> PathBuf {
    program("broker").parent().expect("a directory").to_owned()
}

fn arguments<'a>(more: &[&'a str], store: &'a str) -> Vec<&'a str> {
    arguments_for("8", more, store)
}

fn arguments_for<'a>(seconds: &'a str, more: &[&'a str], store: &'a str) -> Vec<&'a str> {
    let common = ["run", "--time", seconds, "--rate", "200", "--store", store];
    common.into_iter().chain(more.iter().copied()).collect()
}

/// Leader kills under load lose nothing. The stored history can be checked again, and the stored
/// schedule can replay the faults.
#[tokio::test(flavor = "multi_thread")]
async fn run_injects_faults_records_a_history_and_checks_it() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let store = scratch.path().join("store");
    let at = store.display().to_string();
    // A conclusive run needs 20 commits. There are under four a second, and none without a leader.
    let flags = ["--workload", "log+offset", "--nemesis", "kill", "--seed", "11"];
    let flags = arguments_for("24", &flags, &at);
    let (status, output) = run_to_end(&program("jepsen"), &flags, scratch.path(), TIMEOUT).await;
    let run = RunDir::open(&store.join("latest")).expect("a record");
    let results = check(&run.plan, &run.record);
    assert!(results.kinds().is_empty(), "{results}\n{output}");
    let unknown = results.valid == Validity::Unknown;
    // Timings on a busy machine are inconclusive, but no other checker may be unknown.
    let busy = results.doubts().all(|(checker, _)| checker == "availability");
    assert!(!unknown || busy, "{results}\n{output}");
    assert_eq!(status.code(), Some(if unknown { 2 } else { 0 }), "{output}");

    let schedule = fs::read_to_string(store.join("latest/schedule.json")).expect("a schedule");
    let schedule: Schedule = serde_json::from_str(&schedule).expect("a schedule");
    assert!(!schedule.steps.is_empty());
    let faults = run.record.faults.iter().map(|seen| seen.what.fault).max().unwrap_or(0);
    assert_eq!(faults, schedule.steps.len() as u64, "each step is in the record");
    for key in 0..4 {
        assert!(run.record.drained_key(key), "queue {key} was read from every replica");
    }
    let digests = run
        .record
        .observations
        .iter()
        .filter(|seen| matches!(seen.what, Observation::Digest { .. }));
    assert_eq!(digests.count(), 3);
    let exported = jepsen::export::elle(&run.record, std::io::sink()).expect("a sink never fails");
    assert!(4 * 3 <= exported.reads, "Elle gets each queue from each replica: {exported:?}");
    assert!(store.join("latest/report.html").exists());
}

/// The history must record that the scenario's conditions were reached.
#[tokio::test(flavor = "multi_thread")]
async fn scenario_runs_and_reports_its_coverage() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let store = scratch.path().join("store");
    let at = store.display().to_string();
    let flags = ["--workload", "log+offset", "--nemesis", "scenario:reconf-storm", "--seed", "5"];
    let flags = arguments(&flags, &at);
    let (status, output) = run_to_end(&program("jepsen"), &flags, scratch.path(), TIMEOUT).await;
    let run = RunDir::open(&store.join("latest")).expect("a record");
    let results = check(&run.plan, &run.record);
    assert!(results.kinds().is_empty(), "{results}\n{output}");
    assert_ne!(status.code(), Some(3), "{output}");
    let counts = &results.coverage.counts;
    assert_eq!(counts.get("scenario:reconf-storm"), Some(&1), "{counts:?}\n{output}");
    assert!(12 <= counts["membership changes"] && 6 <= counts["snapshots built"], "{counts:?}");
}

/// Disks lose arbitrary parts of their unsynced writes, on one node or on all at once.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn torn_writes_lose_no_acknowledged_message() {
    let missing = missing(&Class::of("torn"), &programs());
    assert!(missing.is_empty(), "{missing:?}");
    let _alone = alone().await;
    let scratch = Scratch::new();
    let store = scratch.path().join("store");
    let at = store.display().to_string();
    let flags = arguments(&["--workload", "log+offset", "--nemesis", "torn", "--seed", "3"], &at);
    let (status, output) = run_to_end(&program("jepsen"), &flags, scratch.path(), TIMEOUT).await;
    let run = RunDir::open(&store.join("latest")).expect("a record");
    let results = check(&run.plan, &run.record);
    assert!(results.kinds().is_empty(), "{results}\n{output}");
    assert_ne!(status.code(), Some(3), "{output}");
    let counts = &results.coverage.counts;
    assert!(0 < counts["sectors and names lost"], "{counts:?}\n{output}");
}

/// The earlier release is a copy of the current one, which exercises the same procedure.
#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_loses_no_acknowledged_message() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let store = scratch.path().join("store");
    let earlier = scratch.path().join("earlier");
    fs::create_dir(&earlier).expect("a directory");
    for name in ["broker", "namesrv"] {
        fs::copy(program(name), earlier.join(name)).expect("a copy");
    }
    let at = store.display().to_string();
    let earlier = earlier.display().to_string();
    let flags = ["--workload", "log+offset", "--nemesis", "upgrade", "--prev-bin", &earlier];
    let (status, output) =
        run_to_end(&program("jepsen"), &arguments(&flags, &at), scratch.path(), TIMEOUT).await;
    let run = RunDir::open(&store.join("latest")).expect("a record");
    let results = check(&run.plan, &run.record);
    assert!(results.kinds().is_empty(), "{results}\n{output}");
    assert_ne!(status.code(), Some(3), "{output}");
    let upgrades = results.recoveries.iter().filter(|recovery| recovery.class == "upgrade");
    assert_eq!(upgrades.count(), 1, "after the first one there is nothing to upgrade\n{output}");
}

/// A run must not appear to have tested a fault that it cannot inject.
#[tokio::test]
async fn unavailable_fault_makes_the_result_unknown() {
    let scratch = Scratch::new();
    let store = scratch.path().join("store").display().to_string();
    let same = programs().join(".").display().to_string();
    for earlier in [&[][..], &["--prev-bin", &same]] {
        let mut flags = arguments(&["--workload", "log", "--nemesis", "kill,upgrade"], &store);
        flags.extend(earlier);
        let (status, output) =
            run_to_end(&program("jepsen"), &flags, scratch.path(), TIMEOUT).await;
        assert_eq!(status.code(), Some(2), "{output}");
        assert!(output.contains("--prev-bin") && output.contains("0 passed, 1 failed"), "{output}");
    }
    assert!(!Path::new(&store).exists(), "the run fails before it starts anything");
}

/// For example an unknown workload, or a fault that needs five nodes.
#[tokio::test]
async fn invalid_arguments_are_refused_before_anything_starts() {
    let scratch = Scratch::new();
    let store = scratch.path().join("store").display().to_string();
    for (flags, word) in [
        (["--workload", "log", "--nemesis", "part-ring"], "five nodes"),
        (["--workload", "nothing", "--nemesis", "kill"], "no workload"),
        (["--workload", "log", "--nemesis", "earthquake"], "no fault"),
        (["--workload", "log", "--nemesis", "scenario:earthquake"], "no scenario"),
        (["--workload", "log", "--nemesis", "scenario:member-part-kill"], "5 nodes"),
        (["--workload", "log", "--nemesis", "kill,scenario:fsyncgate"], "without other faults"),
    ] {
        let flags = arguments(&flags, &store);
        let (status, output) =
            run_to_end(&program("jepsen"), &flags, scratch.path(), TIMEOUT).await;
        assert_eq!(status.code(), Some(64), "{output}");
        assert!(output.contains(word), "{output}");
    }
    assert!(!Path::new(&store).exists());
}

/// Processes whose command line holds `word`.
fn processes(word: &str) -> Vec<String> {
    let all = fs::read_dir("/proc").expect("processes").filter_map(|entry| {
        let line = fs::read(entry.ok()?.path().join("cmdline")).ok()?;
        Some(String::from_utf8_lossy(&line).replace('\0', " "))
    });
    all.filter(|line| line.contains(word)).collect()
}

/// Its leftover disks must be listed as stale.
#[tokio::test(flavor = "multi_thread")]
async fn killed_run_leaves_no_processes() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let disks = scratch.path().join("disks");
    fs::create_dir(&disks).expect("a directory");
    let disks_at = disks.display().to_string();
    let store = scratch.path().join("store").display().to_string();
    let flags =
        arguments(&["--workload", "log", "--nemesis", "none", "--disks", &disks_at], &store);
    let mut run = Command::new(program("jepsen"))
        .args(flags)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("it starts");
    eventually("three brokers run", TIMEOUT, async || {
        let found = processes(&disks_at);
        let brokers = found.iter().filter(|line| line.contains("--node-id")).count();
        if brokers == 3 { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    run.kill().expect("it can be killed");
    run.wait().expect("it is dead");
    eventually("no process is left", Duration::from_secs(20), async || {
        let found = processes(&disks_at);
        if found.is_empty() { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    assert_eq!(jepsen::run::stale(&disks).expect("a list").len(), 1);
}
