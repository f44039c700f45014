//! A classic query by key in more objects than one step of a search examines.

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
