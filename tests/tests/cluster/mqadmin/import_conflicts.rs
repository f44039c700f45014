//! Files and topics that refuse conflicts, with bodies that their producers have compressed.

use std::io::Write as _;

use flate2::{Compression, write::ZlibEncoder};
use proto::remoting::Frame;
use tests::Cluster;

use super::shell::{Shell, assert_has};
use crate::remoting::{open_served, send};

const STRICT: &str = "-w 1 --dedupKey keys --dedupRefuseConflicts true";
/// The `sysFlag` of a body that Java has compressed with zlib.
const ZLIB: i32 = 0x301;
const MESSAGE_ILLEGAL: i32 = 13;

fn compressed(topic: &str, id: &str, key: &str, body: &str) -> Frame {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::new(5));
    encoder.write_all(body.as_bytes()).expect("in memory");

    let properties = format!("UNIQ_KEY\u{1}{id}\u{2}KEYS\u{1}{key}");
    send(topic, "").with("f", ZLIB).with("i", properties).with_body(encoder.finish().expect("zlib"))
}

#[tokio::test(flavor = "multi_thread")]
async fn another_tag_under_a_known_key_is_a_conflict() {
    let cluster = Cluster::of(1).start().await;
    let created = Shell(&cluster).ok(&format!("updateTopic -t orders {STRICT}")).await;
    assert_has(&created, "a key must name one event");

    let mut producer = open_served(cluster.nameservers[0].address).await;
    let mut codes = Vec::new();
    for (id, tag) in ["CREATED", "PAID", "SHIPPED", "CREATED"].into_iter().enumerate() {
        let properties = format!("UNIQ_KEY\u{1}ID{id}\u{2}KEYS\u{1}order-7\u{2}TAGS\u{1}{tag}");
        codes.push(producer.call(send("orders", "order 7").with("i", properties)).await.code);
    }

    assert_eq!(codes, [0, MESSAGE_ILLEGAL, MESSAGE_ILLEGAL, 0]);

    // An outbox sends a delayed message again with a new id.
    for (id, level, code) in [("A", 9, 0), ("B", 9, 0), ("C", 10, MESSAGE_ILLEGAL)] {
        let properties = format!("UNIQ_KEY\u{1}{id}\u{2}KEYS\u{1}later\u{2}DELAY\u{1}{level}");
        assert_eq!(producer.call(send("orders", "x").with("i", properties)).await.code, code);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_message_and_its_producers_repeat_are_one_in_either_order() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    for topic in ["orders", "copy"] {
        shell.ok(&format!("updateTopic -t {topic} {STRICT}")).await;
    }

    let large = "x".repeat(6 << 20);
    let mut producer = open_served(cluster.nameservers[0].address).await;
    producer.ok(compressed("orders", "A", "a", "first")).await;
    producer.ok(compressed("orders", "B", "b", &large)).await;
    producer.ok(compressed("orders", "C", "c", "secret")).await;
    let export = shell.ok("exportMessages -t orders").await.replace("secret", "edited");

    producer.ok(compressed("copy", "A2", "a", "first")).await;
    let import = format!("importMessages -t copy -f {}", shell.file("lost.jsonl", export));
    assert_eq!(shell.json(&import).await["stored"], 2);
    producer.ok(compressed("copy", "B2", "b", &large)).await;

    let copy = shell.json("printMsg -t copy --last 9").await;
    let bodies = copy["messages"].as_array().expect("a list").iter().map(|found| &found["body"]);
    assert!(bodies.eq(["first", &large, "edited"]));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_names_its_conflicts_and_stores_the_rest_in_order() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok(&format!("updateTopic -t orders {STRICT}")).await;
    shell.ok("sendMessage -t orders -k a -p 0").await;

    let lines = [("b", 1), ("a", 2), ("c", 3), ("c", 4), ("b", 1), ("d", 6)];
    let lines = lines.map(|(key, body)| format!(r#"{{"keys":["{key}"],"body":"{body}"}}"#));
    let file = shell.file("orders.jsonl", lines.join("\n"));
    let output = shell.exits(1, &format!("importMessages -t orders -f {file}")).await;
    assert_has(&output, "3 messages imported into orders; 1 were left out");
    assert_has(&output, "with other content: line 2, 4");

    let stored = shell.json("printMsg -t orders --last 9").await;
    let bodies = stored["messages"].as_array().expect("a list").iter().map(|found| &found["body"]);
    assert!(bodies.eq(["0", "1", "3", "6"]), "{stored}");
    cluster.finish().await;
}
