//! importMetadata against a real cluster.

use std::fs;

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::Cluster;
use tests::binaries::repository;
use tests::classic::Connection;
use tests::mqadmin::{self, TIMEOUT};

/// These fields of each element of a list.
fn columns(list: &Value, fields: &[&str]) -> Value {
    let row = |it: &Value| fields.iter().map(|field| it[field].clone()).collect::<Value>();
    list.as_array().expect("a list").iter().map(row).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rocketmq_export_is_imported_idempotently_and_only_if_valid() {
    let cluster = Cluster::of(1).start().await;
    let endpoint = cluster.nameservers[0].address.to_string();
    let admin = async |line: &str| mqadmin::json(&cluster, &endpoint, line).await;
    let good = repository().join("cli/tests/metadata.json");
    let import = format!("importMetadata {}", good.display());
    admin("updateTopic -t orders -w 2").await;
    let before = admin("exportMetadata").await;

    // The invalid entry is the last one to be applied.
    let bad = cluster.scratch.path().join("bad.json");
    let text = fs::read_to_string(&good).expect("the sample");
    fs::write(&bad, text.replace("\"billing\"", "\"bill ing\"")).expect("a file");
    let line = format!("importMetadata {}", bad.display());
    let (code, output) = mqadmin::run(&cluster, &endpoint, &line, TIMEOUT).await;
    assert!(code == 1 && output.contains("group \"bill ing\""), "{code}: {output}");
    let preview = admin(&format!("{import} --dryRun")).await;
    assert_eq!(preview["system"], json!(["%RETRY%billing", "TBW102", "TOOLS_CONSUMER"]));
    assert_eq!(admin("exportMetadata").await, before);

    assert_eq!(admin(&import).await["topics"], preview["topics"]);
    let after = admin("exportMetadata").await;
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

    let again = admin(&import).await;
    assert_eq!(
        columns(&again["topics"], &["status"]),
        json!([["exists"], ["exists"], ["differs"]])
    );
    assert_eq!(columns(&again["groups"], &["status"]), json!([["exists"], ["exists"]]));
    assert_eq!(admin("exportMetadata").await, after);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_exports_recreate_deleted_topics_and_groups() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let endpoint = cluster.nameservers[0].address.to_string();
    let admin = async |line: &str| mqadmin::json(&cluster, &endpoint, line).await;
    let second = &cluster.groups[1].name;
    let policy = r#"{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,7000]}}"#;
    for line in [
        "updateTopic -t chat -w 1 -a +message.type=LITE,+lite.topic.expiration=60",
        "updateTopic -t orders -b broker-a -w 2 --retentionMs 90000",
        &format!("updateTopic -t orders -b {second} -w 5"),
        &format!("updateTopic -t steps -b {second} -w 3 -p 4 -a +message.type=FIFO"),
        &format!(
            "updateSubGroup -g gateway -r 3 -s false -p {policy} --attributes +lite.bind.topic=chat"
        ),
        "updateQuota -t orders --messages 10",
    ] {
        admin(line).await;
    }
    let export = async || {
        let mut all = admin("exportMetadata").await;
        for topic in all["topics"].as_array_mut().expect("topics") {
            topic["version"].take();
        }
        all
    };
    let before = export().await;
    assert_eq!(before["groups"][0]["attributes"], json!({ "lite.bind.topic": "chat" }));
    let import = async |name: &str, contents: &[u8]| {
        let path = cluster.scratch.path().join(name);
        fs::write(&path, contents).expect("a file");
        admin(&format!("importMetadata {}", path.display())).await
    };
    // Apache's exportMetadata -b writes the responses to these two requests.
    let mut tool = Connection::open(cluster.nodes[0].addresses.client).await;
    let apache_exports = [tool.ok(Frame::new(21)).await.body, tool.ok(Frame::new(201)).await.body];
    let delete = async || {
        for name in [
            "deleteTopic -t chat",
            "deleteTopic -t orders",
            "deleteTopic -t steps",
            "deleteSubGroup -g gateway",
        ] {
            admin(&format!("{name} --yes")).await;
        }
    };

    delete().await;
    admin("updateQuota -t orders --messages 0").await;
    import("ours.json", before.to_string().as_bytes()).await;
    assert_eq!(export().await, before);
    let again = import("ours.json", before.to_string().as_bytes()).await;
    assert_eq!(columns(&again["topics"], &["status"]), json!([["exists"], ["exists"], ["exists"]]));
    assert_eq!(again["groups"][0]["status"], "exists");

    delete().await;
    let topics = import("topic.json", &apache_exports[0]).await;
    let found = columns(&topics["topics"], &["name", "message_type", "queues_per_broker"]);
    assert_eq!(found, json!([["chat", "LITE", 1], ["orders", "NORMAL", 2]]));
    let groups = import("subscriptionGroup.json", &apache_exports[1]).await;
    let found = columns(&groups["groups"], &["group", "consume_enable", "retry_max_times"]);
    assert_eq!(found, json!([["gateway", false, 3]]));
    cluster.finish().await;
}
