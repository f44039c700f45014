//! Whole changes of topics and consumer groups, `exportSpec` and `apply`.

use std::fs;

use proto::remoting::Frame;
use tests::binaries::repository;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually};

use super::shell::{Shell, assert_has};
use crate::remoting::send;

const NO_PERMISSION: i32 = 16;
const INVALID_PARAMETER: i32 = 29;
const FILE: &str = "\
topics:
  shop-chat:
    type: LITE
    attributes: {lite.topic.expiration: 60}
  shop-orders:
    type: FIFO
    retention: 30days
    brokers:
      broker-a: {queues: 4}
      broker-b: {queues: 2, permission: read}
  shop-plain:
consumer_groups:
  shop-billing: {ordered: true, retries: 3, backoff: [1s, 1m], enabled: false}
quotas:
  topics:
    shop-orders: {messages_per_second: 100}
";

#[tokio::test(flavor = "multi_thread")]
async fn an_export_changes_nothing_and_recreates_the_cluster() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    let file = shell.file("mq.yaml", FILE);
    let empty = shell.ok("exportSpec").await;
    assert_has(&shell.exits(5, &format!("apply -f {file} --dryRun")).await, "+ topic shop-orders");
    assert_eq!(shell.ok("exportSpec").await, empty);

    assert_has(&shell.ok(&format!("apply -f {file}")).await, "5 created");
    shell.ok(&format!("apply -f {file} --dryRun")).await;
    let exported = shell.ok("exportSpec").await;
    assert_has(&exported, "retention: 30d");
    assert_has(&exported, "shop-plain: {}");
    let export = shell.file("export.yaml", &exported);
    assert_has(&shell.ok(&format!("apply -f {export}")).await, "matches");

    let nothing = shell.file("nothing.yaml", "topics:\nconsumer_groups:\nquotas:\n");
    shell.ok(&format!("apply -f {nothing} --prune shop- --yes")).await;
    assert_eq!(shell.ok("exportSpec").await, empty);
    shell.ok(&format!("apply -f {export}")).await;
    assert_eq!(shell.ok("exportSpec").await, exported);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_corrects_drift_and_prunes_only_within_its_prefix() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    let file = shell.file("mq.yaml", "topics:\n  shop-orders: {queues: 2}\n");
    for line in [
        "updateTopic -t shop-orders -w 2 --retentionMs forever",
        "updateTopic -t shop-old -w 1",
        "updateTopic -t other -w 1",
        "updateSubGroup -g shop-billing",
        "checkMsgSendRT -t shop-old -a 7",
    ] {
        shell.ok(line).await;
    }
    let before = shell.ok("exportSpec").await;

    let typo = shell.file("typo.yaml", "topics:\n  new: {}\n  shop-orders: {queus: 4}\n");
    let refused = shell.exits(1, &format!("apply -f {typo}")).await;
    assert_has(&refused, "typo.yaml: line 3: unknown key queus; did you mean queues?");
    let late = shell.file("late.yaml", "topics:\n  new: {}\n  other: {brokers: [broker-x]}\n");
    assert_has(&shell.exits(1, &format!("apply -f {late} --yes")).await, "nothing was changed");
    let prune = format!("apply -f {file} --prune shop- --deleteUnread");
    let preview = shell.exits(5, &format!("{prune} --dryRun")).await;
    assert_has(&preview, "- topic shop-old: 7 messages");
    assert_has(&preview, "retention: forever ->");
    assert_ne!(shell.run(&prune).await.0, 0);
    assert_eq!(shell.ok("exportSpec").await, before);

    shell.ok(&format!("{prune} --yes")).await;
    let after = shell.json("exportSpec").await;
    let expected = serde_json::json!({
        "topics": { "other": { "queues": 1 }, "shop-orders": { "queues": 2 } },
        "consumer_groups": { "shop-billing": {} },
    });
    assert_eq!(after, expected);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_is_partly_forbidden_changes_nothing() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let shell = Shell(&secured.cluster);
    let secret = shell.file("maker", secret_key("maker"));
    secured.admin(&format!("createUser -u maker --passwordFile {secret}")).await;
    secured
        .admin("createAcl -s User:maker -r Topic:*,Group:*,Cluster:* -a Create,Get,List -d Allow")
        .await;
    let keys = format!("accessKey: maker\nsecretKey: {}\n", secret_key("maker"));
    let as_maker = format!("--credentials-file {}", shell.file("maker.yml", keys));
    eventually("the user may create topics", ELECTION, async || {
        match shell.run(&format!("updateTopic -t allowed {as_maker}")).await {
            (0, _) => Ok(()),
            (_, output) => Err(output),
        }
    })
    .await;

    for line in
        ["updateTopic -t partial --retentionMs forever", "updateSubGroup -g partial -s false"]
    {
        shell.exits(1, &format!("{line} {as_maker}")).await;
    }
    let all = secured.admin("exportMetadata --json").await;
    assert!(all.contains("allowed") && !all.contains("partial"), "{all}");

    shell.ok(&format!("updateSubGroup -g allowed {as_maker}")).await;
    assert_has(
        &shell.exits(1, &format!("discardDeadLetters -g allowed -y {as_maker}")).await,
        "needs",
    );
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_get_their_secret_keys_from_files_and_are_exported_without() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let shell = Shell(&secured.cluster);
    let user = "users:\n  shop:\n    secret_file: shop.secret\n    policies:\n      \
                - {resource: 'Topic:shop-*', actions: [Pub, Sub]}\n";
    let apply = format!("apply -f {}", shell.file("users.yaml", user));
    let through = secured.cluster.nameservers[0].address;
    for key in ["the-first-secret", "the-second-secret"] {
        shell.file("shop.secret", format!("{key}\n"));
        let (code, preview) = secured.try_admin(through, &format!("{apply} --dryRun")).await;
        assert!(code == 5 && !preview.contains(key), "{code}: {preview}");
        secured.admin(&apply).await;
        assert_has(&secured.admin(&apply).await, "matches");
    }
    let exported = secured.admin("exportSpec").await;
    assert!(exported.contains("Topic:shop-*") && !exported.contains("secret"), "{exported}");
    let export = shell.file("export.yaml", exported);
    assert_has(&secured.admin(&format!("apply -f {export}")).await, "matches");
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_rocketmq_export_changes_nothing_that_exists() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    let first = fs::read_to_string(repository().join("cli/tests/metadata.json")).expect("a file");
    shell.ok(&format!("importMetadata {}", shell.file("first.json", &first))).await;
    let before = shell.json("exportMetadata").await;

    let newer = first
        .replace(r#""consumeEnable":true"#, r#""consumeEnable":false"#)
        .replace(r#""reserve.time":"168""#, r#""reserve.time":"1""#);
    let report = shell.json(&format!("importMetadata {}", shell.file("newer.json", newer))).await;
    assert_eq!(shell.json("exportMetadata").await, before);
    assert_eq!(report["topics"][1]["status"], "differs", "{report}");
    assert_eq!(report["groups"][1]["status"], "differs", "{report}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_group_that_missed_a_change_catches_up() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 2").await;
    shell.ok("updateTopic -t jobs -w 2 -a +message.type=PRIORITY").await;
    shell.ok("updateSubGroup -g billing").await;
    shell.ok("updateTopic -t reused --retentionMs 1h").await;
    shell.ok("updateSubGroup -g reused -s false -d false").await;

    // It goes back to a copy of its data from before the changes.
    let node = &cluster.groups[1].nodes[0];
    let copy = cluster.scratch.path().join("copy");
    node.stop().await;
    let copied =
        std::process::Command::new("cp").arg("-a").arg(node.directory()).arg(&copy).status();
    assert!(copied.expect("cp runs").success());
    node.start();
    for line in [
        "updateTopic -t orders -w 5 --retentionMs forever",
        "updateTopic -t jobs -w 5",
        "updateSubGroup -g billing -s false -r 2",
        "deleteTopic -t reused --yes",
        "deleteSubGroup -g reused --yes",
        "updateTopic -t reused",
        "updateSubGroup -g reused",
    ] {
        eventually(line, ELECTION, async || match shell.run(line).await {
            (0, _) => Ok(()),
            (_, output) => Err(output),
        })
        .await;
    }
    let changed = shell.ok("exportSpec").await;
    node.stop().await;
    fs::remove_dir_all(node.directory()).expect("it is removed");
    fs::rename(&copy, node.directory()).expect("it is moved");
    node.start();

    // Only the second broker group can accept this send, and refuse this receive call.
    let mut client = eventually("it has the new queues", CATCH_UP, async || {
        node.is_ready().await.then_some(()).ok_or("it is not ready")?;
        let mut client = Connection::open(node.addresses.client).await;

        // A priority chooses the queue, so this send does not need the one that it names.
        let job = send("jobs", "new").with("i", "UNIQ_KEY\u{1}ID\u{2}_SYS_MSG_PRIORITY_\u{1}1");
        let response = client.call(job.with("e", 4).with("n", "broker-b")).await;
        assert_ne!(response.code, NO_PERMISSION, "{response:?}");

        let route = client.call(Frame::new(105).with("topic", "orders")).await;
        let is_routed = String::from_utf8_lossy(&route.body).contains(r#""writeQueueNums":5"#);
        let response = client.call(send("orders", "new").with("e", 4).with("n", "broker-b")).await;

        // No producer would try another queue after that code.
        assert!(!is_routed || response.code != INVALID_PARAMETER, "{response:?}");
        if response.code == NO_PERMISSION {
            assert_has(&response.remark, "queue 4 of topic orders is being added");
        }
        if response.code == 0 { Ok(client) } else { Err(response.remark) }
    })
    .await;
    let unknown_queue = send("orders", "new").with("e", 5).with("n", "broker-b");
    assert_eq!(client.call(unknown_queue).await.code, INVALID_PARAMETER);

    let mut pull = Frame::new(11);
    for (key, value) in [
        ("consumerGroup", "billing"),
        ("topic", "orders"),
        ("queueId", "4"),
        ("queueOffset", "0"),
        ("maxMsgNums", "1"),
        ("sysFlag", "4"),
        ("subscription", "*"),
        ("bname", "broker-b"),
    ] {
        pull = pull.with(key, value);
    }
    eventually("it has disabled the consumer group", CATCH_UP, async || {
        let response = client.call(pull.clone()).await;
        if response.code == NO_PERMISSION { Ok(()) } else { Err(format!("{response:?}")) }
    })
    .await;
    // The settings of a deleted topic or consumer group do not pass to its successor.
    assert_eq!(shell.ok("exportSpec").await, changed);
    cluster.finish().await;
}
