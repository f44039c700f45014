//! A mock of S3 that denies intact objects, or refuses some keys or objects only.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::http::request::Parts;
use tests::cluster::CATCH_UP;
use tests::network::on_loopback_only;
use tests::object_store::{ADDRESS, WITH_KEYS};
use tests::{eventually, throughout};

use super::steps::{BROKER, assert_read_failed, plan, pull};
use super::{Site, assert_has};
use crate::continuous_backup::mock_store::{Bucket, Vendor, key_id, serve};

const HANDOVER: &str = "cannot use the store of tier.url: leadership transferred";
/// Longer than a leader takes to notice a failure, and then to hand over.
const OUTAGE: Duration = Duration::from_secs(40);

async fn start(brokers: u64) -> (Arc<Mutex<Bucket>>, Site) {
    let bucket = serve(Vendor::Alibaba).await;
    let url = format!("s3://backups/mq?endpoint=http://{ADDRESS}");
    (bucket, Site::start(plan(brokers, &url), "", &[]).await)
}

fn refuse(
    bucket: &Mutex<Bucket>,
    error: (u16, &'static str),
    is_refused: impl Fn(&Parts) -> bool + Send + 'static,
) {
    bucket.lock().unwrap().rule = Some(Box::new(move |it| is_refused(it).then_some(error)));
}

fn objects(bucket: &Mutex<Bucket>) -> Vec<String> {
    bucket.lock().unwrap().objects.keys().filter(|it| it.ends_with(".tier")).cloned().collect()
}

async fn skip(site: &Site, object: &str) -> Result<(), String> {
    let name = object.to_owned();
    call!(site.skip_tier_object(SkipTierObjectRequest { broker_name: BROKER.into(), name: name }))
        .map(drop)
}

#[test]
fn a_404_for_everything_is_an_outage() {
    on_loopback_only("tiered::misleading_store::a_404_for_everything_is_an_outage", async {
        let (bucket, site) = start(3).await;
        site.fill().await;
        let object = objects(&bucket).remove(0);
        let nothing_is_damaged = async || {
            assert_read_failed(&pull(&site.rpc().await, 0, 0).await.unwrap_err());
            skip(&site, &object).await.unwrap_err();
            site.verify().await.unwrap_err();
            let status = site.until("it responds", |_| true).await;
            status.damaged.is_empty().then_some(()).ok_or(format!("{status:?}"))
        };
        // The listing shows the objects that the reads deny.
        refuse(&bucket, (404, "NoSuchKey"), |it| it.uri.query().is_none());
        nothing_is_damaged().await.unwrap();
        refuse(&bucket, (404, "NoSuchBucket"), |_| true);
        site.until("it is reported", |it| it.problem.contains("NoSuchBucket")).await;
        throughout("nothing is damaged", OUTAGE, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            nothing_is_damaged().await
        })
        .await;

        bucket.lock().unwrap().rule = None;
        site.replays(0..120).await;
        site.until("no problem is left", |it| it.problem.is_empty()).await;
        assert!(site.nodes().iter().all(|node| !node.process().log().contains(HANDOVER)));
        site.cluster.finish().await;
    });
}

async fn hands_over(is_refused: fn(&Parts) -> bool) {
    let (bucket, site) = start(3).await;
    let refused = site.cluster.followers().await.remove(0);
    let environment = [&WITH_KEYS[..], &["AWS_ACCESS_KEY_ID=revoked"]].concat();
    refused.process().set_prefix(environment.into_iter().map(str::to_owned).collect());
    refused.restart();
    site.transfer_to(&refused).await;
    site.fill().await;

    refuse(&bucket, (403, "AccessDenied"), move |it| key_id(it) == "revoked" && is_refused(it));
    eventually("the leader hands over", 3 * OUTAGE, async || {
        refused.process().log().contains(HANDOVER).then_some(()).ok_or("it leads".to_owned())
    })
    .await;
    site.offload(120).await;
    site.replays(0..120).await;
    site.cluster.finish().await;
}

#[test]
fn a_leader_whose_key_is_refused_hands_over() {
    let test = hands_over(|_| true);
    on_loopback_only("tiered::misleading_store::a_leader_whose_key_is_refused_hands_over", test);
}

#[test]
fn a_leader_that_may_only_read_hands_over() {
    let test = hands_over(|request| request.method == "PUT");
    on_loopback_only("tiered::misleading_store::a_leader_that_may_only_read_hands_over", test);
}

#[test]
fn refused_reads_of_one_object_are_reported() {
    on_loopback_only("tiered::misleading_store::refused_reads_of_one_object_are_reported", async {
        let (bucket, site) = start(1).await;
        site.fill().await;
        let object = objects(&bucket).remove(0);
        let name = object.clone();
        refuse(&bucket, (403, "AccessDenied"), move |it| it.uri.path().ends_with(&name));
        assert_has(&pull(&site.rpc().await, 0, 0).await.unwrap_err().to_string(), "AccessDenied");
        site.offload(120).await;
        site.until("it is reported", |it| it.problem.contains("AccessDenied")).await;
        site.nodes()[0].says(0, "AccessDenied").await;
        assert!(site.nodes()[0].metric("raftmq_tier_healthy").await.unwrap() < 1.0);

        let [unavailable] = site.verify().await.unwrap().try_into().unwrap();
        assert!(
            unavailable.is_unavailable && object.ends_with(&unavailable.name),
            "{unavailable:?}"
        );
        assert_has(&skip(&site, &object).await.unwrap_err(), "may be intact");
        let all = site.mqadmin("skipTierObject -b broker-a --allMissing --yes").await.unwrap_err();
        assert_has(&all, "gave up 0 messages");

        bucket.lock().unwrap().rule = None;
        site.until("it recovers without a consumer", |it| it.problem.is_empty()).await;
        site.replays(0..120).await;
        site.cluster.finish().await;
    });
}

#[test]
fn the_tier_has_its_own_key_and_class() {
    on_loopback_only("tiered::misleading_store::the_tier_has_its_own_key_and_class", async {
        let bucket = serve(Vendor::Alibaba).await;
        let url = |prefix| format!("s3://backups/{prefix}?endpoint=http://{ADDRESS}");
        let plan = plan(1, &(url("tier") + "&env_prefix=TIER_&storage_class=STANDARD_IA"));
        let own_key = ["TIER_AWS_ACCESS_KEY_ID=tier", "TIER_AWS_SECRET_ACCESS_KEY=secret"];
        let site =
            Site::start(plan.set("tier.upload_rate", "1MiB"), &url("backup"), &own_key).await;
        site.fill().await;
        eventually("the backup has begun", CATCH_UP, async || {
            let has_log = bucket.lock().unwrap().objects.keys().any(|it| it.contains("/log/"));
            has_log.then_some(()).ok_or("it has no log".to_owned())
        })
        .await;
        for (name, upload) in &bucket.lock().unwrap().uploads {
            let key = if name.starts_with("tier/") { "tier" } else { "raftmq" };
            let class = upload.request.headers.get("x-amz-storage-class");
            let expected = name.ends_with(".tier").then_some("STANDARD_IA");
            assert_eq!(key_id(&upload.request), key, "{name}");
            assert_eq!(class.map(|it| it.to_str().unwrap()), expected, "{name}");
        }
        site.cluster.finish().await;
    });
}
