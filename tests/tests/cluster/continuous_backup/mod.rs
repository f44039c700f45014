//! Continuous backup to a directory. `tests/object_stores` has the tests against S3 servers.

mod objects;
mod restores;
mod site;

use std::path::PathBuf;

use site::Site;
use tests::cluster::Plan;
use tests::scratch::Scratch;

const BODY: usize = 64 << 10;

/// A site, and the directory of broker-a's backup.
async fn start(plan: Plan, store: &Scratch) -> (Site, PathBuf) {
    let url = format!("file://{}/mq", store.path().display());
    let site = Site::start(plan.alone().set("backup.interval", "1s"), &url, &[]).await;
    let backup = site.backed_up().await;
    (site, store.path().join("mq/broker-a").join(backup["backup_id"].as_str().unwrap()))
}
