//! Objects that are corrupt, cannot be written, or have expired.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use super::site::{TIMEOUT, assert_has};
use super::{BODY, objects, start};
use crate::delivery::{admin, stored};
use crate::operations::prometheus::{assert_fire, scrape, scrape_when_aged};

#[tokio::test(flavor = "multi_thread")]
async fn every_missing_or_corrupt_object_is_named() {
    let store = Scratch::new();
    let (site, backup) = start(Cluster::of(1), &store).await;
    assert_eq!(backup.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    let producer = site.cluster.producer("orders");
    assert_eq!(producer.send(10, 1).await, 10);
    site.backed_up().await;
    let chunks_of_ten = objects(&backup, "log").len();
    assert_eq!(producer.send(10, 1).await, 10);
    site.backed_up().await;
    site.nodes()[0].stop().await;
    site.lose_all_disks();

    let all = ["log", "state", "manifest"].into_iter().flat_map(|dir| objects(&backup, dir));
    for path in all.chain([backup.join("HEAD")]) {
        let intact = fs::read(&path).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        for (bytes, word) in
            [(Some(&flipped[..]), "corrupt"), (Some(&intact[..3]), "corrupt"), (None, "missing")]
        {
            bytes.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
            let expected = format!("{} is {word}", path.display());
            assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap_err(), &expected);
            assert_has(&site.try_restore("").await.unwrap_err(), &expected);
        }
        fs::write(&path, intact).unwrap();
    }
    assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap(), "intact");

    let chunk = &objects(&backup, "log")[chunks_of_ten];
    fs::write(chunk, "").unwrap();
    fs::remove_file(backup.join("HEAD")).unwrap();
    let output = site.restore("--allow-partial").await;
    assert_has(&output, "HEAD is missing");
    assert_has(&output, &format!("warning: file://{} is corrupt", chunk.display()));
    site.cluster.topic("another", 1).await;
    assert_eq!(stored(&site.cluster, "orders").await.iter().sum::<u64>(), 10);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_raises_an_alert_and_holds_back_neither_sends_nor_retention() {
    let store = Scratch::new();
    let mount = store.path().join("mq");
    let disk = store.path().join("disk");
    let point_at = |target: &Path| {
        symlink(target, store.path().join("link")).unwrap();
        fs::rename(store.path().join("link"), &mount).unwrap();
    };
    fs::create_dir(&disk).unwrap();
    point_at(&disk);
    let (site, _) = start(Cluster::of(1), &store).await;
    let cluster = &site.cluster;
    let node = &site.nodes()[0];
    let (before, digest) = site.moment().await;
    site.backed_up().await;
    let healthy = scrape(cluster).await;

    point_at(Path::new("/dev/null"));
    assert_eq!(cluster.producer("traffic").with_bodies_of(BODY).send(600, 8).await, 600);
    let (during, _) = site.moment().await;
    admin(cluster, "deleteTopic -t traffic --yes").await;
    cluster.groups[0].logs_shrink_to(16 << 20).await;
    eventually("the backup ages", TIMEOUT, async || {
        let age =
            node.metric("raftmq_backup_age_seconds").await.map_err(|error| error.to_string())?;
        (age > 8.0).then_some(()).ok_or(age.to_string())
    })
    .await;
    let growing = ["raftmq_backup_age_seconds", "raftmq_backup_failures"];
    let stale = scrape_when_aged(cluster, &healthy, "raftmq_backup_age_seconds").await;
    assert_fire(&healthy, &stale, &growing, 180, &["BackupStale", "BackupErrors"]);
    assert_has(&admin(cluster, "brokerStatus -b broker-a").await.to_string(), "Not a directory");

    point_at(&disk);
    assert_eq!(cluster.producer("orders").send(10, 1).await, 10);
    assert_eq!(site.backed_up().await["restore_points"].as_array().unwrap().len(), 2);
    site.run("mqadmin", "verifyBackup").await.unwrap();
    assert_has(&site.try_restore(&format!("--until {before}")).await.unwrap(), &digest);
    assert_has(
        &site.try_restore(&format!("--until {during}")).await.unwrap_err(),
        "not a restore point",
    );
    site.lose_all_disks();
    site.restore("").await;
    cluster.topic("another", 1).await;
    assert_eq!(stored(cluster, "orders").await.iter().sum::<u64>(), 10);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_generations_are_deleted_and_lost_objects_are_uploaded_again() {
    let store = Scratch::new();
    let plan = Cluster::of(1).set("backup.snapshot_interval", "1s").set("backup.keep", "2s");
    let (site, backup) = start(plan, &store).await;
    let cluster = &site.cluster;
    let first = [objects(&backup, "manifest").remove(0), objects(&backup, "log").remove(0)];
    assert_eq!(cluster.producer("traffic").with_bodies_of(BODY).send(600, 8).await, 600);
    let (time, _) = site.moment().await;
    admin(cluster, "deleteTopic -t traffic --yes").await;
    eventually("one generation is left", TIMEOUT, async || {
        let mut left = objects(&backup, "state");
        left.retain(|path| path.to_str().unwrap().contains("MANIFEST"));
        left.extend(first.iter().filter(|path| path.exists()).cloned());
        (left.len() == 1).then_some(()).ok_or(format!("{left:?}"))
    })
    .await;
    assert_has(
        &site.try_restore(&format!("--until {time}")).await.unwrap_err(),
        "not a restore point",
    );

    assert_eq!(cluster.producer("orders").with_bodies_of(BODY).send(600, 8).await, 600);
    fs::rename(&backup, store.path().join("gone")).unwrap();
    let (time, digest) = site.moment().await;
    eventually("it is complete again", TIMEOUT, async || site.run("mqadmin", "verifyBackup").await)
        .await;
    site.backed_up().await;
    assert_has(&site.try_restore(&format!("--until {time}")).await.unwrap(), &digest);
    site.cluster.finish().await;
}
