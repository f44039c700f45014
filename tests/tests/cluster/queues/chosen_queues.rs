//! Deduplication on several broker groups leaves a classic send in the queue that its producer chose.

use futures::future::join;

use super::dedup::{KEYS, SERVICE_NOT_AVAILABLE, classic, connect, message, producer};
use super::{A, B, TOPIC, start, stored};
use crate::delivery;

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_selector_keeps_its_queue_and_either_protocol_repeats_its_keys() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey keys").await;
    let mut chooser = connect(&cluster, B).await;
    for key in 0..KEYS {
        assert_eq!(chooser.ok(classic(B, key)).await.fields["queueOffset"], key.to_string());
    }

    let mut other = connect(&cluster, A).await;
    let grpc = producer(&cluster).await;
    for key in 0..KEYS {
        grpc.send(message(key)).await.expect("a repeat");
        other.ok(classic(A, key)).await;
    }
    assert_eq!(delivery::stored(&cluster, TOPIC).await, [0, KEYS]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_attempts_at_the_same_moment_are_stored_once() {
    const ROUNDS: u64 = 200;
    let cluster = start(1, &[A, B], "-w 1 -o true --dedupKey keys").await;
    let mut at_a = connect(&cluster, A).await;
    let mut at_b = connect(&cluster, B).await;

    for key in 0..ROUNDS {
        let (first, second) = join(at_a.call(classic(A, key)), at_b.call(classic(B, key))).await;
        for response in [first, second] {
            assert!([0, SERVICE_NOT_AVAILABLE].contains(&response.code), "{response:?}");
        }
        at_a.ok(classic(A, key)).await;
    }
    assert_eq!(stored(&cluster).await, ROUNDS);
    cluster.finish().await;
}
