//! Expiry and deletion leave no object behind.

use super::steps::TOPIC;
use super::{HELD, start};

#[tokio::test(flavor = "multi_thread")]
async fn new_messages_are_readable_after_everything_has_expired() {
    let (store, site) = start(1, &[("log.expire_unread", "true")]).await;
    site.fill().await;
    site.receives("billing", 0..120, 1).await;
    site.set_retention(TOPIC, 2000, 0).await;
    site.retains(TOPIC, 0).await;
    site.empties(&store).await;

    site.set_retention(TOPIC, u64::MAX, 0).await;
    site.send(120..160).await;
    site.replays(120..160).await;
    site.offload(40).await;
    site.replays(120..160).await;
    site.receives("billing", 120..160, 1).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_size_limit_deletes_the_oldest_objects() {
    let (store, site) = start(1, &[("log.expire_unread", "true")]).await;
    site.send(0..40).await;
    let oldest = site.offload(40).await;
    site.send(40..80).await;
    let all = site.offload(80).await;
    site.set_retention(TOPIC, 0, all.offloaded_bytes - oldest.offloaded_bytes).await;
    store.holds(all.objects - oldest.objects).await;
    site.replays(40..80).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_recreated_during_an_upload_gets_no_old_message() {
    let (store, site) = start(1, &[("fault.hold", "before PutObject 5s")]).await;
    site.send(1000..1020).await;
    site.set_local_time(1).await;
    site.nodes()[0].says(0, HELD).await;
    site.delete_topic().await;
    site.cluster.topic(TOPIC, 4).await;
    site.send(0..40).await;
    store.holds(site.offload(40).await.objects).await;
    site.replays(0..40).await;
    site.delete_topic().await;
    site.empties(&store).await;
    site.cluster.finish().await;
}
