//! The audit log of administrative changes.

pub(crate) mod log;

use proto::remoting::Frame;
use proto::{admin, v2};
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::rpc::resource;
use tests::security::{Secured, secret_key};
use tests::{Cluster, mqadmin};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use self::log::{assert_last, changes};
use crate::remoting::{of_queue, open_served};

/// A successful change in broker-a, from the first of two values to the second.
fn success(protocol: &str, resource: &str, values: &Value) -> Value {
    json!({
        "protocol": protocol, "resource": resource, "outcome": "done",
        "old": { "broker-a": values[0] }, "new": { "broker-a": values[1] },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_security_logs_old_and_new_values_as_json() {
    let cluster = Cluster::of(3).set("tracing.format", "json").start().await;
    let leader = cluster.leader().await.0;
    let follower = cluster.followers().await.remove(0);
    let endpoint = follower.addresses.client.to_string();
    let id = follower.id;
    let run = async |line: &str| {
        let (code, output) = mqadmin::run(&cluster, &endpoint, line, mqadmin::TIMEOUT).await;
        assert_eq!(code, 0, "{line}: {output}");
        follower.process().log()
    };
    let check = async |line: &str, action: &str, resource: &str, values: Value| {
        assert_last(&run(line).await, action, &success("grpc", resource, &values));
    };
    let topic = "Topic:orders";
    let group = "Group:billing";
    let broker = "Broker:broker-a";

    let created = json!([null, { "write_queues": 1, "permission": "READ_WRITE" }]);
    check("updateTopic -t orders -w 1", "UpdateTopic", topic, created).await;
    let retention = json!([{ "retention_ms": 0 }, { "retention_ms": 86_400_000 }]);
    check("updateTopic -t orders --retentionMs 86400000", "PutRetention", topic, retention).await;
    check(
        "updateSubGroup -g billing -r 5",
        "PutGroup",
        group,
        json!([null, { "max_attempts": 6 }]),
    )
    .await;
    let switch = json!([{ "disabled": false }, { "disabled": true }]);
    check("updateSubGroup -g billing -s false", "SwitchGroup", group, switch).await;
    let quota = json!([null, { "messages_per_second": 10 }]);
    check("updateQuota -t orders --messages 10", "PutQuota", topic, quota).await;
    run("updateQuota -i other --messages 1").await;
    run("updateQuota -i worker --messages 2").await;
    let quota = json!([{ "messages_per_second": 2 }, { "messages_per_second": 3 }]);
    check("updateQuota -i worker --messages 3", "PutQuota", "Client:worker", quota).await;
    let line = "updateBrokerConfig -b broker-a -k log.retention_time -v 5h";
    let setting = json!([{ "origin": "default" }, { "value": "5h" }]);
    check(line, "PutLiveSetting", "Setting:log.retention_time", setting).await;
    let deleted = json!([{ "max_attempts": 6 }, null]);
    check("deleteSubGroup -g billing --yes", "DeleteGroup", group, deleted).await;
    let deleted = json!([{ "retention_ms": 86_400_000 }, null]);
    check("deleteTopic -t orders --yes", "DeleteTopic", topic, deleted).await;
    let leaders = json!([{ "leader_id": leader.id }, { "leader_id": id }]);
    check(&format!("transferLeader -b broker-a -i {id}"), "TransferLeader", broker, leaders).await;

    let demoted = run(&format!("demote -b broker-a -i {} --yes", leader.id)).await;
    let demoted = changes(&demoted).pop().expect("a line");
    let voters = ["old", "new"].map(|field| {
        let members = demoted[field]["broker-a"].as_array().expect("members");
        members.iter().filter(|it| it["voter"] == true).count()
    });
    assert_eq!((&demoted["action"], voters), (&json!("Demote"), [3, 2]));
    let drained = json!([{ "drained": false }, { "drained": true }]);
    check(&format!("drain -b broker-a -i {id}"), "Drain", broker, drained).await;

    let lines = changes(&follower.process().log());
    assert_eq!(changes(&run("topicList").await), lines, "a read leaves no line");
    assert!(changes(&leader.process().log()).is_empty(), "a change is logged once");
    let counted = follower.metric("raftmq_admin_changes_total").await.expect("a metric");
    assert_eq!(counted, lines.len() as f64);
    cluster.finish().await;
}

/// Submits a form of the console, and returns the response.
async fn post(address: &str, path: &str, form: &str) -> String {
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\nConnection: close\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    let mut stream = TcpStream::connect(address).await.expect("the console");
    stream.write_all(request.as_bytes()).await.expect("an open connection");
    let mut response = String::new();
    let read = tokio::time::timeout(mqadmin::SOON, stream.read_to_string(&mut response));
    read.await.expect("a response in time").expect("a response");
    response
}

fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    text.split_once(start).and_then(|(_, rest)| rest.split(end).next()).expect(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_protocol_is_audited_without_security() {
    let cluster = Cluster::of(1).set("console", "127.0.0.1:0").start().await;
    let node = &cluster.nodes[0];
    let log = || node.process().log();
    cluster.topic("orders", 1).await;
    assert_eq!(cluster.producer("orders").send(5, 1).await, 5);

    let mut tool = open_served(node.addresses.client).await;
    for offset in [2, 4] {
        tool.ok(of_queue(15).with("commitOffset", offset)).await;
    }
    let moved = success("remoting", "Group:billing", &json!([{ "0": 2 }, { "0": 4 }]));
    assert_last(&log(), "UpdateConsumerOffset", &moved);
    assert_ne!(tool.call(of_queue(15).with("commitOffset", 99)).await.code, 0);
    let refused = changes(&log()).pop().expect("a line");
    assert_eq!(refused["outcome"], "rejected");
    assert_eq!(refused["old"], json!({ "broker-a": { "0": 4 } }));

    let mut official = v2::admin_client::AdminClient::new(node.rpc().signed_channel());
    let reset = v2::ResetGroupOffsetRequest {
        group: Some(resource("billing")),
        topic: Some(resource("orders")),
        reset_timestamp: Some(prost_types::Timestamp { seconds: 1, nanos: 0 }),
        ..Default::default()
    };
    official.reset_group_offset(reset).await.expect("a response");
    let moved = success("grpc", "Group:billing", &json!([{ "0": 4 }, { "0": 0 }]));
    assert_last(&log(), "ResetOffsets", &moved);
    let level = v2::change_log_level_request::Level::Error.into();
    official.change_log_level(v2::ChangeLogLevelRequest { level }).await.expect("a response");
    let line = changes(&log()).pop().expect("a line");
    let is_quiet = ["old", "new"].map(|it| line[it].to_string().contains("broker=error"));
    assert_eq!(is_quiet, [false, true], "{line}");

    tool.ok(Frame::new(17).with("topic", "orders").with("writeQueueNums", 1).with("perm", 4)).await;
    let closed = json!([{ "permission": "READ_WRITE" }, { "permission": "READ" }]);
    assert_last(&log(), "UpdateTopic", &success("remoting", "Topic:orders", &closed));

    let console = between(&log(), "console at http://", '/').to_owned();
    let preview = post(&console, "/actions/delete-topic", "name=orders").await;
    let token = between(&preview, r#"name="token" value=""#, '"');
    post(&console, "/confirm", &format!("token={token}")).await;
    let deleted = success("console", "Topic:orders", &json!([{ "write_queues": 1 }, null]));
    assert_last(&log(), "DeleteTopic", &deleted);
    for line in changes(&log()) {
        assert!(line["source"].as_str().is_some_and(|it| it.starts_with("127.")), "{line}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_leaves_a_line_that_can_be_parsed() {
    use admin::change_request::Change;

    let cluster = Cluster::of(1).start().await;
    let node = &cluster.nodes[0];
    let change = async |change| {
        let request = admin::ChangeRequest { change: Some(change) };
        node.rpc().admin().change(request).await.expect("a response");
        node.process().log()
    };
    let name = "订单 \" outcome=done\n\0\u{1b}\u{301}\u{202e}\u{e0001}\\";
    let expected = json!({ "outcome": "rejected", "request": { "delete_topic": name } });
    assert_last(&change(Change::DeleteTopic(name.into())).await, "DeleteTopic", &expected);

    let log = change(Change::DeleteGroup("订".repeat(60_000))).await;
    assert!(changes(&log).pop().expect("a line")["request"]["truncated"].is_string());
    assert!(log.lines().all(|line| line.len() < 64 << 10));

    let key = "otlp.token".to_owned();
    let value = Some("hunter2".to_owned());
    let setting = admin::LiveSetting { key, value, ..Default::default() };
    let log = change(Change::PutLiveSetting(setting)).await;
    assert_last(&log, "PutLiveSetting", &json!({ "outcome": "rejected" }));
    assert!(!log.contains("hunter2"), "{log}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_logs_the_user_and_each_broker_group_but_no_secret() {
    let secured = Secured::start(Cluster::of(1).groups(2), &[]).await;
    let nameserver = &secured.cluster.nameservers[0];
    let log = || nameserver.process().log();
    secured.user("tenant", &["Topic:orders"]).await;
    let created = json!({ "user": "admin", "old": null, "new": { "secret": "redacted" } });
    assert_last(&log(), "ReplaceUser", &created);

    secured.admin("updateTopic -t orders -w 2").await;
    let mut tool =
        Connection::open(nameserver.address).await.signing("tenant", &secret_key("tenant"));
    let put = Frame::new(17).with("bname", "broker-b").with("topic", "orders").with("perm", 6);
    tool.ok(put.with("writeQueueNums", 3).with("readQueueNums", 3)).await;
    let queues =
        |b: u32| json!({ "broker-a": { "write_queues": 2 }, "broker-b": { "write_queues": b } });
    let grown = json!({ "user": "tenant", "old": queues(2), "new": queues(3) });
    assert_last(&log(), "UpdateTopic", &grown);

    secured.admin("updateUser -u tenant -s disable").await;
    let disabled = json!({ "old": { "disabled": false }, "new": { "disabled": true } });
    assert_last(&log(), "UpdateUser", &disabled);
    secured.admin("deleteAcl -s User:tenant -r Topic:orders").await;
    assert_last(&log(), "DeletePolicies", &json!({ "new": { "policies": [] } }));
    assert!(!log().contains(&secret_key("tenant")));

    let lost = &secured.cluster.groups[1].nodes[0];
    lost.kill();
    let (code, output) =
        secured.try_admin(nameserver.address, "updateQuota -t orders --messages 7").await;
    assert_ne!(code, 0, "{output}");
    let partial =
        json!({ "new": { "broker-a": { "messages_per_second": 7 }, "broker-b": "unknown" } });
    assert_last(&log(), "PutQuota", &partial);
    lost.start();
    secured.cluster.finish().await;
}
