//! Continuous backup to a directory and to a mock of S3. `tests/object_stores` has real servers.

mod command;
mod corruption;
mod history;
pub(crate) mod mock_store;
mod objects;
mod restores;
pub(crate) mod site;
mod stores;
mod survivors;

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use site::Site;
use tests::cluster::ClusterBuilder;
use tests::node::Node;
use tests::scratch::Scratch;

const BODY: usize = 64 << 10;

/// A site, and the directory of broker-a's backup.
async fn start(plan: ClusterBuilder, store: &Scratch) -> (Site, PathBuf) {
    let url = format!("file://{}/mq", store.path().display());
    let site = Site::start(plan.alone().set("backup.interval", "1s"), &url, &[]).await;
    let backup = site.backed_up().await;
    (site, store.path().join("mq/broker-a").join(backup["backup_id"].as_str().unwrap()))
}

fn objects(backup: &Path, dir: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(backup.join(dir)).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| !path.to_str().unwrap().contains('#')).collect();
    paths.sort();
    paths
}

/// Replaces the extra settings of a node's next start.
pub(crate) fn set(node: &Node, settings: &str) {
    let flags = settings.split_whitespace().map(|it| format!("--set={it}").into());
    node.process().set_extra(flags.collect());
}

/// Waits for a snapshot that begins after this call, with a short `backup.snapshot_interval`.
async fn next_snapshot(leader: &Node) {
    for _ in 0..2 {
        let before = leader.process().log().len();
        leader.says(before, "snapshot backed up").await;
    }
}

fn id_of(backup: &Value) -> &str {
    backup["backup_id"].as_str().unwrap()
}
