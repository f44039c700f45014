//! Classic sends over a long link, where the batches of one connection and queue overlap.

use std::time::{Duration, Instant};

use tests::classic::Connection;
use tests::{Cluster, assert_timing};
use tokio::time::{sleep, timeout_at};

use super::links::{fills_pipeline, long_timeouts};
use super::{TOPIC, admin, behind_relays, start_with_topic};
use crate::remoting::{of_queue, open_served, send};

/// Sends a message every 20 ms. Returns the offset, if it was acknowledged, and latency of each.
async fn paced(cluster: &Cluster, queue: u32, count: usize) -> Vec<(Option<u64>, Duration)> {
    let mut connection = Connection::open(cluster.nodes[0].addresses.client).await;
    let mut sent = Vec::new();
    let mut results = vec![None; count];
    while results.contains(&None) {
        if sent.len() < count {
            sent.push((connection.send(send(TOPIC, "x").with("e", queue)).await, Instant::now()));
        }
        let pause = if sent.len() < count { 20 } else { 60_000 };
        let until = Instant::now() + Duration::from_millis(pause);
        while results.contains(&None)
            && let Ok(response) = timeout_at(until.into(), connection.next()).await
        {
            let response = response.expect("a response");
            let nth = sent.iter().position(|(id, _)| *id == response.opaque).unwrap();
            let offset = response.field("queueOffset").map(|it| it.parse().unwrap());
            results[nth] = Some((offset, sent[nth].1.elapsed()));
        }
        assert!(sent.len() < count || !results.contains(&None), "{results:?}");
    }
    results.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_sends_keep_their_order_across_a_leader_change() {
    let (cluster, relays) = behind_relays(long_timeouts().alone()).await;
    relays.iter().for_each(|relay| relay.set_round_trip(Duration::from_millis(100)));
    let (leader, _) = start_with_topic(&cluster).await;
    let mut observer = open_served(leader.addresses.client).await;
    fills_pipeline(&leader, 4, async || _ = paced(&cluster, 1, 20).await).await;
    let lone = paced(&cluster, 1, 1).await[0].1;
    let mut several = paced(&cluster, 1, 40).await;
    several.sort_by_key(|(_, latency)| *latency);
    println!("a lone classic send: {lone:?}; median of overlapping ones: {:?}", several[20].1);
    assert_timing!(several[20].1 <= lone.mul_f64(1.3));

    let mut end = async || -> u64 {
        observer.ok(of_queue(30).with("queueId", 0)).await.fields["offset"].parse().unwrap()
    };
    let start = end().await;
    let (results, _) = tokio::join!(paced(&cluster, 0, 150), async {
        sleep(Duration::from_millis(500)).await;
        admin(&cluster, "transferLeader -b broker-a -i 2").await
    });
    let offsets: Vec<u64> = results.iter().filter_map(|(offset, _)| *offset).collect();
    assert!(!offsets.is_empty() && offsets.is_sorted_by(|a, b| a < b), "{results:?}");
    // On a busy machine, the election may outlast a send's timeout.
    assert_timing!(offsets.len() == 150);
    cluster.replicas_agree().await;
    assert!((offsets.len() as u64..=150).contains(&(end().await - start)));
    cluster.finish().await;
}
