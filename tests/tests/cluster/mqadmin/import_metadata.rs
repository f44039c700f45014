//! importMetadata against a real cluster.

use std::fs;

use serde_json::{Value, json};
use tests::Cluster;
use tests::binaries::repository;
use tests::mqadmin::{self, TIMEOUT};

/// These fields of each element of a list.
fn columns(list: &Value, fields: &[&str]) -> Value {
    let row = |it: &Value| fields.iter().map(|field| it[field].clone()).collect::<Value>();
    list.as_array().expect("a list").iter().map(row).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_rocketmq_is_imported_once_and_only_if_valid() {
    let cluster = Cluster::of(1).start().await;
    let through = cluster.nameservers[0].address.to_string();
    let ask = async |line: &str| mqadmin::json(&cluster, &through, line).await;
    let good = repository().join("cli/tests/metadata.json");
    let import = format!("importMetadata {}", good.display());
    ask("updateTopic -t orders -w 2").await;
    let before = ask("exportMetadata").await;

    // The invalid entry is the last one to be applied.
    let bad = cluster.scratch.path().join("bad.json");
    let text = fs::read_to_string(&good).expect("the sample");
    fs::write(&bad, text.replace("\"billing\"", "\"bill ing\"")).expect("a file");
    let line = format!("importMetadata {}", bad.display());
    let (code, output) = mqadmin::run(&cluster, &through, &line, TIMEOUT).await;
    assert!(code == 1 && output.contains("group \"bill ing\""), "{code}: {output}");
    let preview = ask(&format!("{import} --dryRun")).await;
    assert_eq!(preview["system"], json!(["%RETRY%billing", "TBW102", "TOOLS_CONSUMER"]));
    assert_eq!(ask("exportMetadata").await, before);

    assert_eq!(ask(&import).await["topics"], preview["topics"]);
    let after = ask("exportMetadata").await;
    let fields = ["name", "message_type", "permission", "queues_per_broker", "retention_ms"];
    let topics = json!([
        ["archive", "MIXED", "READ", 1, 0],
        ["ledger", "FIFO", "READ_WRITE", 4, 168 * 3_600_000],
        ["orders", "NORMAL", "READ_WRITE", 2, 0],
    ]);
    assert_eq!(columns(&after["topics"], &fields), topics);
    let fields = ["group", "consume_enable", "consume_message_orderly", "retry_max_times"];
    let groups = json!([["audit", false, true, 16], ["billing", true, false, 3]]);
    assert_eq!(columns(&after["groups"], &fields), groups);
    assert_eq!(after["groups"][0]["retry_policy"]["max_ms"], 60_000);

    let again = ask(&import).await;
    assert_eq!(
        columns(&again["topics"], &["status"]),
        json!([["exists"], ["exists"], ["differs"]])
    );
    assert_eq!(columns(&again["groups"], &["status"]), json!([["exists"], ["exists"]]));
    assert_eq!(ask("exportMetadata").await, after);
    cluster.finish().await;
}
