//! The commands and alerts of tiered storage, when objects, the store or a broker group fail.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tests::mqadmin::{self, TIMEOUT};
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use crate::delivery::admin;
use crate::operations::prometheus::{assert_fire, scrape, scrape_when_aged};

/// Starts broker groups of one node. `broker-a` has the topic `events`, with one offloaded message.
/// Returns the name of its object too.
pub(super) async fn start(store: &Path, groups: u8) -> (Cluster, String) {
    fs::create_dir_all(store).expect("a directory");
    let plan = Cluster::of(1).groups(groups).set("tier.local_time", "1s");
    let cluster = plan.set("tier.url", &format!("file://{}", store.display())).start().await;
    admin(&cluster, "updateTopic -t events -b broker-a -w 1 --retentionMs forever").await;
    admin(&cluster, "sendMessage -t events -p hello -k first").await;
    until_topic(&cluster, |topic| topic["offloaded_messages"] == 1).await;
    (cluster, newest_object(store))
}

fn newest_object(store: &Path) -> String {
    let entries = |path: PathBuf| {
        fs::read_dir(path).expect("a directory").map(|entry| entry.expect("an entry").path())
    };
    let files = entries(store.join("broker-a")).flat_map(entries);
    let object =
        files.filter(|it| it.extension() == Some("tier".as_ref())).max().expect("an object");
    object.strip_prefix(store).expect("in the store").display().to_string()
}

async fn until_topic(cluster: &Cluster, is_wanted: fn(&Value) -> bool) {
    eventually("the topic's tier status", TIMEOUT, async || {
        let status = admin(cluster, "tierStatus -t events").await;
        is_wanted(&status["brokers"][0]["topics"][0]).then_some(()).ok_or(status.to_string())
    })
    .await;
}

async fn until_metric(cluster: &Cluster, name: &str, is_wanted: fn(f64) -> bool) {
    eventually(name, TIMEOUT, async || {
        let value = cluster.nodes[0].metric(name).await.map_err(|error| error.to_string())?;
        is_wanted(value).then_some(()).ok_or(value.to_string())
    })
    .await;
}

async fn expect(cluster: &Cluster, line: &str, code: i32, texts: &[&str]) {
    let endpoint = cluster.nameservers[0].address.to_string();
    let (found, output) = mqadmin::run(cluster, &endpoint, line, TIMEOUT).await;
    assert_eq!(found, code, "{line}: {output}");
    assert!(texts.iter().all(|text| output.contains(text)), "{line}: {output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_object_is_reported_until_it_is_skipped() {
    let store = Scratch::new();
    let (cluster, object) = start(store.path(), 1).await;
    let healthy = scrape(&cluster).await;
    let skip = format!("skipTierObject -b broker-a --object {object}");
    let query = "queryMsgByOffset -t events -b broker-a -i 0 -o 0";
    expect(&cluster, query, 0, &["hello", "in tiered storage"]).await;
    expect(&cluster, &format!("{skip} --yes"), 1, &["refused"]).await;

    fs::remove_file(store.path().join(&object)).expect("the object exists");
    let damage = [&*object, "topic events, queue 0, offsets 0 to 0", "skipTierObject"];
    for (line, code) in [("verifyTier", 1), ("verifyTier --quick", 1), ("tierStatus", 0)] {
        expect(&cluster, line, code, &damage).await;
    }
    until_metric(&cluster, "raftmq_tier_damaged_objects", |count| count > 0.0).await;
    assert_fire(&healthy, &scrape(&cluster).await, &[], 1, &["TierObjectsDamaged"]);

    expect(&cluster, &skip, 1, &["confirm with --yes"]).await;
    expect(&cluster, &format!("{skip} --yes"), 0, &["skipped"]).await;
    expect(&cluster, "verifyTier", 0, &[&object, "skipped"]).await;
    until_metric(&cluster, "raftmq_tier_damaged_objects", |count| count < 1.0).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_name_a_missing_object_and_other_topics_are_still_searched() {
    let store = Scratch::new();
    let (cluster, object) = start(store.path(), 1).await;
    fs::remove_file(store.path().join(&object)).expect("the object exists");
    expect(&cluster, "consumeMessage -t events", 3, &[&object, "is missing"]).await;

    admin(&cluster, "updateTopic -t other -w 1").await;
    let sent = admin(&cluster, "sendMessage -t other -p intact").await;
    let by_id = format!("queryMsgById -i {}", sent["message_id"].as_str().expect("an id"));
    expect(&cluster, &by_id, 0, &["intact", "topic events was not fully searched"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_with_a_filter_names_a_missing_object_behind_other_messages() {
    let store = Scratch::new();
    let (cluster, _) = start(store.path(), 1).await;
    admin(&cluster, "sendMessage -t events -p wanted -c paid").await;
    until_topic(&cluster, |topic| topic["offloaded_messages"] == 2).await;
    let object = newest_object(store.path());
    let read = "consumeMessage -t events --subExpression paid";
    let [path, aside] = [&*object, "aside"].map(|name| store.path().join(name));
    fs::rename(&path, &aside).expect("the object exists");
    expect(&cluster, read, 3, &[&object, "is missing"]).await;

    fs::rename(&aside, &path).expect("it was moved there");
    until_metric(&cluster, "raftmq_tier_damaged_objects", |count| count < 1.0).await;
    expect(&cluster, read, 0, &["wanted", "1 messages"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_store_raises_alerts() {
    let scratch = Scratch::new();
    let [store, disk, link] = ["store", "disk", "link"].map(|name| scratch.path().join(name));
    let point_at = |target: &Path| {
        std::os::unix::fs::symlink(target, &link).expect("a link");
        fs::rename(&link, &store).expect("it replaces the old one");
    };
    fs::create_dir(&disk).expect("a directory");
    point_at(&disk);
    let (cluster, _) = start(&store, 1).await;
    let healthy = scrape(&cluster).await;

    point_at(Path::new("/dev/null"));
    admin(&cluster, "sendMessage -t events -p later").await;
    let lag = "raftmq_tier_upload_lag_seconds";
    until_metric(&cluster, lag, |seconds| seconds > 4.0).await;
    until_metric(&cluster, "raftmq_tier_healthy", |healthy| healthy < 1.0).await;
    assert_fire(
        &healthy,
        &scrape_when_aged(&cluster, &healthy, lag).await,
        &[lag],
        600,
        &["TierUploadLag", "TierUnhealthy"],
    );
    expect(&cluster, "tierStatus", 0, &["problem: "]).await;

    point_at(&disk);
    until_topic(&cluster, |topic| topic["offloaded_messages"] == 2).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_broker_group_is_an_error_and_the_others_are_shown() {
    let store = Scratch::new();
    let (cluster, _) = start(store.path(), 2).await;
    for command in ["tierStatus", "verifyTier"] {
        expect(&cluster, command, 0, &["broker-a", "broker-b"]).await;
        expect(&cluster, &format!("{command} -t evnts"), 1, &["did you mean events"]).await;
        expect(&cluster, &format!("{command} -t events -b broker-b"), 1, &["no selected"]).await;
    }
    // NameServers forget a stopped broker group that has no topic.
    cluster.topic("orders", 1).await;
    let node = &cluster.groups[1].nodes[0];
    node.stop().await;
    for command in ["tierStatus", "verifyTier"] {
        expect(&cluster, command, 3, &["broker-a", "broker-b: error"]).await;
        expect(&cluster, &format!("{command} -b broker-a"), 0, &[]).await;
    }
    node.start();
    cluster.finish().await;
}
