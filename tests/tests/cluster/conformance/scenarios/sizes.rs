//! Bodies of 4 MiB, which some libraries can send but not receive: the stored messages are checked
//! with raw calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::v2::{self, Code, MessageType};
use tests::eventually;
use tests::library::{Ending, Outgoing, Producer, Verdict};

use super::env::{
    INVISIBLE, TIMEOUT, TestEnv, must_send, now_ms, refused, refused_by_library, type_name,
};
use super::libraries::{Check, checks};

const LIMIT: usize = 4 << 20;
const PROPERTIES: usize = 16 << 10;

fn as_type(kind: MessageType, message: Outgoing) -> Outgoing {
    match kind {
        MessageType::Delay => message.deliver_at(now_ms() + 2_000),
        MessageType::Fifo => message.message_group("large"),
        MessageType::Transaction => message.transaction(Ending::Commit),
        _ => message,
    }
}

pub(super) async fn maximum_body_size_is_accepted_for_every_type(env: &TestEnv<'_>) {
    let kinds =
        [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];
    for kind in kinds {
        let topic = env.topic(&format!("large-{}", type_name(kind)), kind).await;
        let producer: Producer<'_> = env.transaction_producer(&topic, Verdict::Unknown).await;
        let exact = Outgoing::of_size(&topic, LIMIT);
        must_send(&producer, &as_type(kind, exact.clone())).await;
        let properties = BTreeMap::from([("k".to_owned(), "v".repeat(PROPERTIES - 1))]);
        must_send(&producer, &as_type(kind, Outgoing { properties, ..exact })).await;

        let larger = producer.send(&as_type(kind, Outgoing::of_size(&topic, LIMIT + 1))).await;
        let case = format!("{kind:?} of {} bytes", LIMIT + 1);
        if checks(env.language(), Check::BodySize) {
            refused_by_library(&case, larger);
        } else {
            refused(&case, larger, Code::MessageBodyTooLarge);
        }
        producer.close().await.expect("it closes");
        assert_received(env, &topic, 2).await;
    }
}

/// Asserts that `count` intact bodies of the maximum size arrive.
async fn assert_received(env: &TestEnv<'_>, topic: &str, count: usize) {
    let intact = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&intact);
    let identify = Arc::new(move |message: &v2::Message| {
        assert!(message.body.len() == LIMIT && message.body.iter().all(|byte| *byte == b'x'));
        *counted.lock() += 1;
        None
    });
    let group = env.scoped("large");
    let mut consumer = env.cluster.consumer(&group, topic).identifying_by(identify);
    eventually("large messages arrive", TIMEOUT, async || {
        let poll = std::time::Duration::from_secs(5);
        let found = consumer.receive(1, INVISIBLE, poll).await.map_err(|e| e.to_string())?;
        consumer.ack(&found).await.map_err(|e| e.to_string())?;
        let intact = *intact.lock();
        if intact == count { Ok(()) } else { Err(format!("{intact} of {count}")) }
    })
    .await;
}
