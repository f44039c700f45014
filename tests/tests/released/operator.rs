//! The operator run passes on today's binaries, and finds injected bugs.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use jepsen::exit::{INVALID, VALID};
use serde_json::Value;
use tests::binaries::program;
use tests::process::run_to_end;
use tests::scratch::Scratch;

const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Checks the kinds of anomaly of a run.
async fn assert_anomalies(nemesis: &str, expected: &[&str]) {
    let _alone = tests::cluster::alone().await;
    let scratch = Scratch::new();
    let broker = program("broker");
    let bin = format!("--bin={}", broker.parent().expect("a directory").display());
    let store = format!("--store={}", scratch.path().display());
    let mut arguments = vec!["operator", "--seed=1", &bin, &store, "--nemesis"];
    arguments.extend(nemesis.split(' '));
    let (status, output) =
        run_to_end(&program("jepsen"), &arguments, scratch.path(), RUN_TIMEOUT).await;
    let code = if expected.is_empty() { VALID } else { INVALID };
    assert_eq!(status.code(), Some(code.into()), "{output}");
    let verdict = fs::read(scratch.path().join("latest/verdict.json")).expect("a verdict");
    let verdict: Value = serde_json::from_slice(&verdict).expect("JSON");
    let anomalies = verdict["anomalies"].as_array().expect("anomalies").iter();
    let kinds = anomalies.map(|anomaly| anomaly["kind"].as_str().expect("a kind"));
    let expected: BTreeSet<_> = expected.iter().copied().collect();
    assert_eq!(kinds.collect::<BTreeSet<_>>(), expected, "{output}");
}

#[tokio::test]
#[ignore = "needs root to mount file systems"]
async fn no_operation_and_no_single_disk_costs_a_message() {
    assert_anomalies("queues,disks", &[]).await;
}

#[tokio::test]
async fn switches_and_failovers_cost_no_message_that_cannot_be_exported() {
    assert_anomalies("regions", &[]).await;
}

#[tokio::test]
async fn changes_of_placement_neither_reorder_nor_repeat_messages() {
    assert_anomalies("placement", &[]).await;
}

#[tokio::test]
async fn they_do_without_the_holds_and_without_the_window() {
    assert_anomalies("placement --bug B17", &["overtaken"]).await;
    assert_anomalies("placement --bug B24", &["duplicate"]).await;
}

#[tokio::test]
async fn every_send_is_accounted_for_when_the_features_are_mixed() {
    assert_anomalies("mixed --time 150", &[]).await;
}
