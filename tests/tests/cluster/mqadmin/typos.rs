//! Misspelt topics and consumer groups.

use tests::Cluster;
use tests::mqadmin::{SOON, json, run};

/// Each is run with one of its names misspelt at a time.
const REFUSED: [&str; 26] = [
    "topicRoute -t orders",
    "consumeMessage -t orders",
    "topicStatus -t orders",
    "topicClusterList -t orders",
    "allocateMQ -t orders -i a",
    "statsAll -t orders",
    "producerConnection -t orders",
    "timerList -t orders",
    "txList -t orders",
    "printMsg -t orders",
    "printMsg -t orders --applied",
    "queryMsgById -t orders -i 0A",
    "queryMsgByKey -t orders -k k",
    "queryMsgByOffset -t orders -b broker-a -i 0 -o 0",
    "listLiteTopics -p orders -g billing",
    "consumerProgress -t orders",
    "consumerProgress -t orders -g billing",
    "popInflight -t orders -g billing",
    "consumerConnection -g billing",
    "consumerStatus -g billing",
    "getConsumerConfig -g billing",
    "dlqRedrive -g billing",
    "updateTopicPerm -t orders -p 6",
    "resetOffsetByTime -t orders -g billing -s now --yes",
    "skipAccumulatedMessage -t orders -g billing --yes",
    "cloneGroupOffset -t orders -s billing -d audit --yes",
];
const WARNED: [&str; 3] =
    ["deleteTopic -t orders --yes", "deleteSubGroup -g billing --yes", "updateQuota -t orders"];

#[tokio::test(flavor = "multi_thread")]
async fn a_misspelt_name_gets_a_suggestion_and_creates_nothing() {
    let cluster = Cluster::of(1).groups(2).set("auto_create_topics", "true").start().await;
    cluster.topic("orders", 1).await;
    let at = cluster.nameservers[0].address.to_string();
    for line in
        ["updateSubGroup -g billing", "updateSubGroup -g audit", "sendMessage -t orders -p x"]
    {
        json(&cluster, &at, line).await;
    }
    let everything = async || {
        [json(&cluster, &at, "topicList").await, json(&cluster, &at, "consumerProgress").await]
    };
    let before = everything().await;
    let mut wrong = Vec::new();
    for (line, expected) in REFUSED.map(|it| (it, 1)).into_iter().chain(WARNED.map(|it| (it, 0))) {
        for (name, typo) in [("orders", "ordres"), ("billing", "Biling")] {
            if line.contains(name) {
                let line = line.replace(name, typo);
                let (code, output) = run(&cluster, &at, &line, SOON).await;
                let hint = format!("{typo} does not exist; did you mean {name}?");
                if code != expected || !output.contains(&hint) {
                    wrong.push(format!("{line}: exit {code}: {output}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    json(&cluster, &at, "consumeMessage -t orders -g reader -c 1").await;
    json(&cluster, &at, "statsAll -t %DLQ%billing").await;
    assert_eq!(everything().await, before);

    // The stopped broker group may have the name.
    cluster.nodes[1].kill();
    for line in ["txList -t ordres", "consumerConnection -g Biling"] {
        let (code, output) = run(&cluster, &at, line, SOON).await;
        assert!(code > 1 && !output.contains("does not exist"), "{line}: {code}: {output}");
    }
    cluster.nodes[1].start();
    cluster.finish().await;
}
