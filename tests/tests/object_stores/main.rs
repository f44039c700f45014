//! Continuous backup and tiered storage against real S3 servers, which `make test-backup` installs.

mod proxy;
#[path = "../cluster/continuous_backup/site.rs"]
mod site;
mod tiered;

use std::fs;
use std::process::Command;
use std::time::Duration;

use proxy::{Mode, Proxy};
use site::{Site, TIMEOUT, assert_has, failed_start};
use tests::cluster::DRAIN;
use tests::network::on_loopback_only;
use tests::object_store::{ADDRESS, ObjectStore};
use tests::scratch::Scratch;
use tests::{Cluster, binaries, eventually, mqadmin};

const URL: &str = "s3://backups/mq";
/// Everything acknowledged this long before a disaster must be restored, with the default interval.
const EXPOSURE: Duration = Duration::from_secs(15);

async fn send(site: &Site, count: usize) {
    assert_eq!(
        site.cluster.producer("orders").with_bodies_of(64 << 10).send(count, 8).await,
        count
    );
}

/// Deletes all disks under load, restores them, and checks every message, offset and digest.
async fn survives_a_disaster(site: &Site) {
    send(site, 300).await;
    site.cluster.consumer("billing", "orders").catches_up(DRAIN).await;
    send(site, 20).await;
    let exposure = tokio::time::sleep(EXPOSURE);
    let (time, digest) = site.moment().await;
    let load = site.load();
    exposure.await;
    site.lose_all_disks();
    drop(load);
    assert_has(&failed_start(&site.nodes()[0]).await, "broker restore --from");
    assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap(), "intact");
    assert_has(&site.try_restore(&format!("--until {time}")).await.unwrap(), &digest);
    site.restore("").await;
    send(site, 20).await;
    site.backed_up().await;
}

async fn finish(site: Site) {
    site.cluster.finish_with_everything_received("orders", &["billing", "audit"]).await;
}

/// The keys of all objects.
async fn keys(store: &ObjectStore) -> Vec<String> {
    let listing = store.curl("", &[]).await.unwrap();
    listing
        .split("<Key>")
        .skip(1)
        .map(|rest| format!("/{}", rest.split_once('<').unwrap().0))
        .collect()
}

/// Corrupts and then deletes the backup from before the disaster.
async fn reports_corruption_and_deletes(site: &Site, store: &ObjectStore) {
    site.independent().await;
    let id = site.backups().await.unwrap()[0]["backup_id"].as_str().unwrap().to_owned();
    let key =
        keys(store).await.into_iter().find(|key| key.contains(&format!("{id}/log/"))).unwrap();
    for (flags, word) in [(&["-XPUT", "-dx"][..], "corrupt"), (&["-XDELETE"], "missing")] {
        store.curl(&key, flags).await.unwrap();
        let expected = format!("s3://backups{key} is {word}");
        assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap_err(), &expected);
        assert_has(&site.try_restore(&format!("--backup-id {id}")).await.unwrap_err(), &expected);
    }
    site.run("mqadmin", &format!("deleteBackup --backupId {id} --yes")).await.unwrap();
    assert!(keys(store).await.iter().all(|key| !key.contains(&id) || key.ends_with('/')));
    site.run("mqadmin", "verifyBackup").await.unwrap();
}

async fn reports(site: &Site, error: &str) {
    eventually(error, TIMEOUT, async || {
        let endpoint = site.cluster.nameservers[0].address.to_string();
        let (_, status) =
            mqadmin::run(&site.cluster, &endpoint, "brokerStatus -b broker-a", TIMEOUT).await;
        let found = status.lines().any(|line| line.contains("backupError") && line.contains(error));
        found.then_some(()).ok_or(status)
    })
    .await;
}

#[test]
fn minio_with_tls_virtual_hosts_and_encryption() {
    on_loopback_only("minio_with_tls_virtual_hosts_and_encryption", async {
        let scratch = Scratch::new();
        let dir = scratch.path().join("tls");
        let hosts = scratch.path().join("hosts");
        let mut init = Command::new(binaries::program("mqadmin"));
        init.args(["initSecurity", "--hosts", "backups.s3.test", "--dir"]).arg(&dir);
        assert!(init.output().unwrap().status.success());
        for (ours, theirs) in [("node.pem", "public.crt"), ("node.key", "private.key")] {
            fs::rename(dir.join(ours), dir.join(theirs)).unwrap();
        }
        // The mount namespace is this test's own.
        fs::write(&hosts, "127.0.0.1 localhost backups.s3.test\n").unwrap();
        assert!(
            Command::new("mount")
                .arg("--bind")
                .arg(hosts)
                .arg("/etc/hosts")
                .status()
                .unwrap()
                .success()
        );
        let store = ObjectStore::minio(Some(&dir)).await;

        let url = format!(
            "{URL}?endpoint=https://s3.test:9000&addressing=virtual&encryption=aws:kms&kms_key_id=mq"
        );
        let ca = format!("AWS_CA_BUNDLE={}/ca.pem", dir.display());
        let mut site = Site::start(Cluster::of(3), &url, &[&ca]).await;
        survives_a_disaster(&site).await;
        for key in keys(&store).await {
            let headers = store.curl(&key, &["-I"]).await.unwrap().to_lowercase();
            assert_has(&headers, "x-amz-server-side-encryption: aws:kms");
        }
        reports_corruption_and_deletes(&site, &store).await;
        site.set_environment(&[]);
        assert_has(&site.backups().await.unwrap_err(), "certificate");
        finish(site).await;
    });
}

#[test]
fn minio_with_object_lock() {
    on_loopback_only("minio_with_object_lock", async {
        let store = ObjectStore::minio(None).await;
        store
            .curl("-locked", &["-XPUT", "-Hx-amz-bucket-object-lock-enabled: true"])
            .await
            .unwrap();
        let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
                    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>\
                    </Rule></ObjectLockConfiguration>";
        store
            .curl("-locked?object-lock=", &["-XPUT", "-HContent-Type: text/xml", "-d", rule])
            .await
            .unwrap();
        let url = format!("s3://backups-locked/mq?endpoint=http://{ADDRESS}");
        let site = Site::start(Cluster::of(1), &url, &[]).await;
        survives_a_disaster(&site).await;
        site.independent().await;
        let id = site.backups().await.unwrap()[0]["backup_id"].as_str().unwrap().to_owned();
        site.run("mqadmin", &format!("deleteBackup --backupId {id} --yes")).await.unwrap();
        assert_eq!(site.backups().await.unwrap().len(), 1);
        finish(site).await;
    });
}

#[test]
fn seaweedfs() {
    on_loopback_only("seaweedfs", async {
        let store = ObjectStore::seaweedfs().await;
        let site =
            Site::start(Cluster::of(3), URL, &[&format!("AWS_ENDPOINT_URL=http://{ADDRESS}")])
                .await;
        // A new server stalls writes while it waits for volume servers.
        site.backed_up().await;
        survives_a_disaster(&site).await;
        reports_corruption_and_deletes(&site, &store).await;
        finish(site).await;
    });
}

#[test]
fn minio_with_a_leader_change_a_hang_and_503() {
    on_loopback_only("minio_with_a_leader_change_a_hang_and_503", async {
        let _store = ObjectStore::minio(None).await;
        let proxy = Proxy::start().await;
        let url = format!("{URL}?endpoint=http://{}&encryption=AES256", proxy::ADDRESS);
        let plan = Cluster::of(3).set("backup.snapshot_interval", "5s");
        let site = Site::start(plan, &url, &["AWS_TIMEOUT=8s"]).await;
        site.backed_up().await;

        // The uploads of a frozen leader arrive beside its successor's.
        proxy.mode.send_replace(Mode::HoldUploads);
        send(&site, 300).await;
        proxy.until(|it| it.held > 0).await;
        let (leader, status) = site.cluster.leader().await;
        leader.pause();
        site.cluster.leader_after(status.term).await;
        proxy.mode.send_replace(Mode::Pass);
        leader.resume();

        for (mode, error) in [(Mode::Hang, "timed out"), (Mode::Unavailable, "503")] {
            proxy.mode.send_replace(mode);
            send(&site, 300).await;
            reports(&site, error).await;
            assert_has(&site.try_restore("").await.unwrap_err(), error);
        }
        proxy.mode.send_replace(Mode::Pass);
        survives_a_disaster(&site).await;
        finish(site).await;
    });
}

#[test]
fn minio_with_wrong_credentials() {
    on_loopback_only("minio_with_wrong_credentials", async {
        let _store = ObjectStore::minio(None).await;
        let url = format!("{URL}?endpoint=http://{ADDRESS}");
        let mut site = Site::start(Cluster::of(1), &url, &[]).await;
        site.backed_up().await;
        let node = site.nodes()[0].clone();
        let empty = site.cluster.lay_out_group(1).nodes[0].clone();
        site.cluster.groups.pop();

        site.set_environment(&["AWS_SECRET_ACCESS_KEY=not-the-key"]);
        node.restart();
        send(&site, 50).await;
        reports(&site, "SignatureDoesNotMatch").await;
        assert_has(&site.try_restore("").await.unwrap_err(), "SignatureDoesNotMatch");
        assert_has(&failed_start(&empty).await, "SignatureDoesNotMatch");
        assert!(!node.process().log().contains("not-the-key"));

        site.set_environment(&[]);
        empty.process().set_extra(vec![
            format!("--set=backup.url={}", url.replace("backups", "other")).into(),
        ]);
        assert_has(&failed_start(&empty).await, "NoSuchBucket");
        node.restart();
        survives_a_disaster(&site).await;
        finish(site).await;
    });
}

#[test]
fn minio_with_a_flipped_bit() {
    on_loopback_only("minio_with_a_flipped_bit", async {
        let store = ObjectStore::minio(None).await;
        let url = format!("{URL}?endpoint=http://{ADDRESS}");
        let site = Site::start(Cluster::of(1).set("backup.interval", "1s"), &url, &[]).await;
        site.backed_up().await;
        let before = keys(&store).await;
        send(&site, 1).await;
        site.backed_up().await;
        site.lose_all_disks();
        // MinIO keeps a small object within its metadata.
        let new = keys(&store).await.into_iter().filter(|it| !before.contains(it));
        let files = new.map(|key| store.directory_of(&key).join("xl.meta"));
        let chunk = files.max_by_key(|it| fs::metadata(it).unwrap().len()).unwrap();
        tests::damage::flip(&chunk, 30_000);

        assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap_err(), "is corrupt");
        assert_has(&site.try_restore("").await.unwrap_err(), "--allow-partial");
        assert_has(&site.try_restore("--allow-partial").await.unwrap(), "is corrupt");
        site.cluster.no_panics();
    });
}
