//! The rules of cloud stores, and a slow link to one.

use std::time::Instant;

use tests::network::on_loopback_only;
use tests::object_store::ADDRESS;
use tests::port_mapping::PortMapping;
use tests::{Cluster, eventually};

use super::mock_store::{Vendor, serve};
use super::site::{Site, TIMEOUT, assert_has};
use super::{BODY, id_of};

async fn uploads_expires_restores_and_deletes(vendor: Vendor) {
    let bucket = serve(vendor).await;
    let began = Instant::now();
    let plan = ["interval", "snapshot_interval", "keep"].iter();
    let plan = plan.fold(Cluster::of(1), |plan, key| plan.set(&format!("backup.{key}"), "1s"));
    let url = format!("s3://backups/mq?endpoint=http://{ADDRESS}");
    let site = Site::start(plan, &url, &["AWS_SESSION_TOKEN=token"]).await;
    let find =
        |part: &str| bucket.lock().unwrap().objects.keys().find(|it| it.contains(part)).cloned();
    let backup = site.backed_up().await;
    let first = find("manifest").unwrap();
    assert_eq!(site.cluster.producer("orders").send(100, 8).await, 100);
    eventually("a snapshot expires", TIMEOUT, async || find(&first).map_or(Ok(()), Err)).await;
    site.backed_up().await;
    let writes = bucket.lock().unwrap().head_writes;
    assert!(writes <= began.elapsed().as_secs() + 1, "Google allows one a second: {writes}");

    site.lose_all_disks();
    bucket.lock().unwrap().failure = Some("ExpiredToken");
    assert_has(
        &site.try_restore("").await.unwrap_err(),
        "AWS_SESSION_TOKEN is read only at the start",
    );
    bucket.lock().unwrap().failure = None;
    site.restore("").await;
    site.backed_up().await;
    site.independent().await;
    site.run("mqadmin", &format!("deleteBackup --yes --backupId {}", id_of(&backup)))
        .await
        .unwrap();
    assert_eq!(find(id_of(&backup)), None);
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[test]
fn amazon_with_object_lock() {
    let test = uploads_expires_restores_and_deletes(Vendor::Amazon);
    on_loopback_only("continuous_backup::stores::amazon_with_object_lock", test);
}

#[test]
fn alibaba() {
    let test = uploads_expires_restores_and_deletes(Vendor::Alibaba);
    on_loopback_only("continuous_backup::stores::alibaba", test);
}

#[test]
fn google() {
    let test = uploads_expires_restores_and_deletes(Vendor::Google);
    on_loopback_only("continuous_backup::stores::google", test);
}

#[test]
fn a_backup_goes_on_when_its_predecessor_becomes_unreadable() {
    const NAME: &str =
        "continuous_backup::stores::a_backup_goes_on_when_its_predecessor_becomes_unreadable";
    on_loopback_only(NAME, async {
        let bucket = serve(Vendor::Alibaba).await;
        let url = format!("s3://backups/mq?endpoint=http://{ADDRESS}");
        let site = Site::start(Cluster::of(1).set("backup.interval", "1s"), &url, &[]).await;
        assert_eq!(site.cluster.producer("orders").send(50, 8).await, 50);
        let old = id_of(&site.backed_up().await).to_owned();
        site.lose_all_disks();
        site.restore("").await;
        let new = id_of(&site.backed_up().await).to_owned();
        site.independent().await;

        let retired = old.clone();
        bucket.lock().unwrap().rule = Some(Box::new(move |request| {
            let is_refused = request.method == "GET" && request.uri.path().contains(&retired);
            is_refused.then_some((400, "KMS.DisabledException"))
        }));
        site.nodes()[0].restart();
        assert_eq!(site.cluster.producer("orders").send(50, 8).await, 50);
        let (time, digest) = site.moment().await;
        let restore = async || site.try_restore(&format!("--backup-id {new} --until {time}")).await;
        assert_has(&eventually("the backup goes on", TIMEOUT, restore).await, &digest);
        assert_has(&site.run("mqadmin", "listBackups").await.unwrap_err(), "KMS.DisabledException");
        let refused = site.try_restore(&format!("--backup-id {old}")).await.unwrap_err();
        assert_has(&refused, "KMS.DisabledException");

        site.lose_all_disks();
        assert_has(&site.restore("").await, &new);
        site.cluster.finish_with_everything_received("orders", &["billing"]).await;
    });
}

/// A full chunk takes longer than the timeout, in both directions.
#[test]
fn a_slow_link_carries_a_backlog_once() {
    on_loopback_only("continuous_backup::stores::a_slow_link_carries_a_backlog_once", async {
        let bucket = serve(Vendor::Google).await;
        let link =
            PortMapping::new("127.0.0.1:9001".parse().unwrap(), ADDRESS.parse().unwrap()).await;
        let url = format!("s3://backups/mq?endpoint=http://{}", link.address);
        let site =
            Site::start(Cluster::of(1).set("backup.interval", "1s"), &url, &["AWS_TIMEOUT=6s"])
                .await;
        site.backed_up().await;
        bucket.lock().unwrap().failure = Some("AccessDenied");
        site.nodes()[0].says(0, "AccessDenied").await;
        assert_eq!(site.cluster.producer("orders").with_bodies_of(BODY).send(192, 8).await, 192);
        link.set_bandwidth(Some(800 << 10));
        let before = link.bytes();
        bucket.lock().unwrap().failure = None;
        site.backed_up().await;
        assert!(link.bytes() - before < 24 << 20, "{} bytes for 12 MiB", link.bytes() - before);
        site.lose_all_disks();
        site.restore("").await;
        site.cluster.finish_with_everything_received("orders", &["billing"]).await;
    });
}
