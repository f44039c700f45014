//! A classic query by key whose search in objects is long, or fails.

use super::start;
use super::steps::{TOPIC, assert_all, message, number};
use crate::remoting::messages::records;
use crate::remoting::{of_queue, open_served};

/// Each of them fills an object, and a step examines 1,024.
const MESSAGES: u64 = 1040;
const OBJECT_BYTES: usize = 256 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_query_finds_a_key_in_the_oldest_object() {
    // A small size limit makes small objects. It expires nothing while retention is paused.
    let (_store, site) = start(1, &[("log.retention_paused", "true")]).await;
    site.set_retention(TOPIC, 0, 1 << 20).await;

    let wanted = [0, MESSAGES - 1];
    let messages = (0..MESSAGES).map(|n| {
        let mut message = message(n, OBJECT_BYTES);
        if wanted.contains(&n) {
            message.system_properties.as_mut().unwrap().keys = vec!["rare".into()];
        }
        message
    });
    site.send_all(messages).await;
    assert!(site.offload(MESSAGES).await.objects >= MESSAGES);

    let by_key = of_queue(12).with("key", "rare").with("maxNum", 32);
    let by_key = by_key.with("beginTimestamp", 0).with("endTimestamp", i64::MAX);
    let found = open_served(site.rpc().await.address()).await.ok(by_key).await;
    assert_all(records(found.body).iter().map(|record| number(&record.body)).collect(), wanted);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_object_hides_no_other_match_from_a_classic_query() {
    let (store, site) = start(1, &[]).await;
    let keyed = |n, key: &str| {
        let mut message = message(n, 64);
        message.system_properties.as_mut().unwrap().keys = vec![key.into()];
        std::iter::once(message)
    };
    site.send_all(keyed(0, "old")).await;
    site.offload(1).await;
    site.send_all(keyed(1, "new")).await;
    std::fs::remove_file(store.objects().remove(0)).unwrap();
    site.nodes()[0].restart();

    let by_key = |key| {
        let query = of_queue(12).with("key", key).with("maxNum", 32);
        query.with("beginTimestamp", 0).with("endTimestamp", i64::MAX)
    };
    let mut tool = open_served(site.rpc().await.address()).await;
    let found = tool.ok(by_key("new")).await;
    assert_all(records(found.body).iter().map(|record| number(&record.body)).collect(), [1]);

    assert_eq!(tool.call(by_key("old")).await.code, 1, "an error, and not \"no message\"");
    site.cluster.finish().await;
}
