//! Tiered storage against real servers that fail, hang and respond late.

#[macro_use]
#[path = "../cluster/tiered/steps.rs"]
mod steps;

use std::time::Duration;

use proto::admin::change_request::Change;
use proto::v2::Code;
use steps::{HOUR, POLL, TOPIC, assert_read_failed, message, plan, pull, pulls};
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::eventually;
use tests::file_system::Mount;
use tests::network::on_loopback_only;
use tests::object_store::{ADDRESS, ObjectStore};

use crate::proxy::{self, Mode, Proxy};
use crate::site::{Site, assert_has};
use crate::{URL, keys};

fn proxied(brokers: u64) -> ClusterBuilder {
    plan(brokers, &format!("{URL}?endpoint=http://{}", proxy::ADDRESS))
}

/// MinIO behind the proxy, with 40 offloaded messages.
async fn start(plan: ClusterBuilder) -> (ObjectStore, Proxy, Site) {
    let store = ObjectStore::minio(None).await;
    let proxy = Proxy::start().await;
    let site = Site::start(plan, "", &["AWS_TIMEOUT=8s"]).await;
    site.send(0..40).await;
    site.offload(40).await;
    (store, proxy, site)
}

/// Offloads and replays all `count` messages, and checks that no orphan stays.
async fn finish(site: Site, store: &ObjectStore, count: u64) {
    let holds = async |count: u64| {
        eventually(&format!("the store has {count} objects"), CATCH_UP, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let mut keys = keys(store).await;
            keys.retain(|key| key.ends_with(".tier"));
            (keys.len() as u64 == count).then_some(()).ok_or(format!("{keys:?}"))
        })
        .await;
    };
    holds(site.offload(count).await.objects).await;
    site.replays(0..count).await;
    site.until("no problem is left", |it| it.problem.is_empty() && it.damaged.is_empty()).await;
    site.change(Change::DeleteTopic(TOPIC.into())).await;
    holds(0).await;
    site.cluster.finish().await;
}

/// Sends 40 more messages during an outage, in which only the reads of offloaded ones may fail.
async fn works_without_the_store(site: &Site, problem: &str) {
    site.set_local_time(1).await;
    site.send(40..80).await;
    let rpc = site.rpc().await;
    let mut consumer = site.cluster.consumer("billing", TOPIC);
    let (pulled, received, ()) =
        tokio::join!(pull(&rpc, 0, 0), consumer.receive(32, HOUR, POLL), pulls(&rpc, 40..80));
    assert_read_failed(&pulled.unwrap_err());
    assert_read_failed(&received.unwrap_err());

    // These expire while they wait for their upload.
    site.set_retention("traffic", 3000, 0).await;
    assert_eq!(site.cluster.producer("traffic").send(20, 1).await, 20);
    site.retains("traffic", 0).await;

    let status = site.until("the outage is reported", |it| it.problem.contains(problem)).await;
    let topic = &status.topics[0];
    assert_eq!((topic.offloaded_messages, topic.pending_messages), (40, 40));
    assert!(topic.upload_lag_ms > 0 && status.damaged.is_empty(), "{status:?}");
    site.verify().await.unwrap_err();
}

async fn survives_an_outage(mode: Mode, problem: &str) {
    let (store, proxy, site) = start(proxied(1)).await;
    proxy.mode.send_replace(mode);
    works_without_the_store(&site, problem).await;
    if mode == Mode::Hang {
        assert!(site.nodes()[0].metric("raftmq_tier_read_timeouts_total").await.unwrap() >= 2.0);
    }
    proxy.mode.send_replace(Mode::Pass);
    site.receives("billing", 0..80, 1).await;
    finish(site, &store, 80).await;
}

#[test]
fn minio_with_503() {
    on_loopback_only("tiered::minio_with_503", survives_an_outage(Mode::Unavailable, "503"));
}

#[test]
fn minio_hangs() {
    on_loopback_only("tiered::minio_hangs", survives_an_outage(Mode::Hang, "timed out"));
}

#[test]
fn minio_with_wrong_credentials() {
    on_loopback_only("tiered::minio_with_wrong_credentials", async {
        let (store, _proxy, mut site) = start(proxied(1)).await;
        site.set_environment(&["AWS_SECRET_ACCESS_KEY=not-the-key"]);
        site.nodes()[0].stop().await;
        site.nodes()[0].start();
        works_without_the_store(&site, "SignatureDoesNotMatch").await;
        assert!(!site.nodes()[0].process().log().contains("not-the-key"));
        site.set_environment(&[]);
        site.nodes()[0].restart();
        site.receives("billing", 0..80, 1).await;
        finish(site, &store, 80).await;
    });
}

#[test]
fn an_upload_succeeds_and_times_out() {
    on_loopback_only("tiered::an_upload_succeeds_and_times_out", async {
        let (store, proxy, site) = start(proxied(1)).await;
        let stored = proxy.counts().stored;
        proxy.mode.send_replace(Mode::LoseUploadResponses);
        site.send(40..80).await;
        site.set_local_time(1).await;
        proxy.until(|it| it.stored > stored).await;
        let status = site.until("it times out", |it| it.problem.contains("timed out")).await;
        assert_eq!(status.topics[0].offloaded_messages, 40);
        site.send(80..100).await;
        proxy.mode.send_replace(Mode::Pass);
        finish(site, &store, 100).await;
    });
}

#[test]
fn the_upload_of_a_paused_leader_arrives_late() {
    on_loopback_only("tiered::the_upload_of_a_paused_leader_arrives_late", async {
        let (store, proxy, site) = start(proxied(3)).await;
        proxy.mode.send_replace(Mode::HoldUploads);
        site.send(40..80).await;
        site.set_local_time(1).await;
        proxy.until(|it| it.held > 0).await;
        let (leader, status) = site.cluster.leader().await;
        leader.pause();
        proxy.mode.send_replace(Mode::KeepHeld);
        site.cluster.leader_after(status.term).await;
        site.send(80..100).await;
        site.offload(100).await;

        let stored = proxy.counts().stored;
        proxy.mode.send_replace(Mode::Pass);
        leader.resume();
        proxy.until(|it| it.stored > stored).await;
        finish(site, &store, 100).await;
    });
}

#[test]
fn an_outage_fills_the_disk_and_evicts_nothing() {
    on_loopback_only("tiered::an_outage_fills_the_disk_and_evicts_nothing", async {
        let plan = proxied(1).set("log.disk_high", "50").set("log.disk_full", "65");
        let plan = plan.set("log.expire_unread", "true");
        // The limits apply to the small disk below, and not to the machine's.
        let (store, proxy, site) = start(plan.set("log.disk_reserve", "200MiB")).await;
        let node = &site.nodes()[0];
        node.stop().await;
        let _disk = Mount::instead_of(&node.directory().join("raft"), 200 << 20);
        proxy.mode.send_replace(Mode::Unavailable);
        node.start();
        site.send(40..44).await;

        let rpc = node.rpc();
        let mut count = 44;
        let refusal = eventually("a send is refused", CATCH_UP, async || {
            let sent = rpc.send(&[message(count, 256 << 10)], CATCH_UP).await;
            count += u64::from(sent.is_ok());
            sent.err().ok_or(format!("{count} messages"))
        })
        .await;
        assert_eq!(refusal.code(), i32::from(Code::TooManyRequests), "{refusal}");
        assert_has(&refusal.to_string(), "disk");
        site.until("the outage is reported", |it| it.problem.contains("503")).await;
        pulls(&rpc, 40..count).await;

        proxy.mode.send_replace(Mode::Pass);
        site.send(count..count + 20).await;
        finish(site, &store, count + 20).await;
    });
}

/// Flips a bit in the first MiB of an object of several, on MinIO's disk.
async fn rot(store: &ObjectStore, number: usize) {
    let mut keys = keys(store).await;
    keys.retain(|key| key.ends_with(".tier"));
    let entries = std::fs::read_dir(store.directory_of(&keys[number])).unwrap();
    let mut parts = entries.map(|entry| entry.unwrap().path().join("part.1"));
    tests::damage::flip(&parts.find(|it| it.exists()).unwrap(), 1000);
}

#[test]
fn minio_with_a_flipped_bit() {
    on_loopback_only("tiered::minio_with_a_flipped_bit", async {
        let store = ObjectStore::minio(None).await;
        let site = Site::start(plan(1, &format!("{URL}?endpoint=http://{ADDRESS}")), "", &[]).await;
        // A full object is uploaded at once, and replaced before its offload.
        site.send_all((0..132).map(|n| message(n, 256 << 10))).await;
        site.until("an object is recorded", |it| it.topics[0].objects > 0).await;
        rot(&store, 0).await;
        let objects = site.offload(132).await.objects;
        assert_eq!(site.verify().await, Ok(Vec::new()));
        eventually("the replaced object is deleted", CATCH_UP, async || {
            let count = keys(&store).await.iter().filter(|it| it.ends_with(".tier")).count() as u64;
            (count == objects).then_some(()).ok_or(format!("{count} objects"))
        })
        .await;

        rot(&store, 0).await;
        let [damaged] = site.verify().await.unwrap().try_into().unwrap();
        assert_has(&damaged.problem, "breaks off");
        let skipped = call!(site.skip_tier_object(SkipTierObjectRequest { name: damaged.name }));
        let [lost] = skipped.unwrap().object.unwrap().ranges.try_into().unwrap();
        assert!(lost.queue_id == 0 && lost.last_offset < 5, "{lost:?}");
        let rest = (0..132).filter(|n| n % 4 != 0 || n / 4 > lost.last_offset);
        site.receives("billing", rest, 1).await;
        site.cluster.finish().await;
    });
}

#[test]
fn seaweedfs() {
    on_loopback_only("tiered::seaweedfs", async {
        let store = ObjectStore::seaweedfs().await;
        let plan = plan(1, &format!("{URL}?endpoint=http://{ADDRESS}"));
        let site = Site::start(plan, "", &[]).await;
        site.send_all((0..100).map(|n| message(n, 64 << 10))).await;
        finish(site, &store, 100).await;
    });
}
