//! Tiered storage in a directory. `tests/object_stores` has real servers and their faults.

#[macro_use]
mod steps;

mod damage;
mod expiry;
mod long_searches;
mod misleading_store;
mod reads;
mod remedies;
mod replicas;
mod restores;
mod retries;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::admin::change_request::Change;
use steps::{BROKER, TOPIC, plan};
use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::scratch::Scratch;
use tests::{eventually, mqadmin};

use crate::continuous_backup::site::{Site, assert_has};

const HELD: &str = "held by fault.hold";

struct Store(Scratch);

impl Store {
    fn new() -> Self {
        Self(Scratch::new())
    }

    fn url(&self) -> String {
        format!("file://{}", self.0.path().display())
    }

    /// The objects of all directories, by name.
    fn objects(&self) -> Vec<PathBuf> {
        let directories = files(&self.0.path().join(BROKER), "");
        directories.iter().flat_map(|directory| files(directory, ".tier")).collect()
    }

    /// Waits for a counter in the first directory's `OWNER`.
    async fn owner_counts(&self, field: &str, count: u64) {
        let owner = files(&self.0.path().join(BROKER), "")[0].join("OWNER");
        eventually(&format!("OWNER has {count} {field}"), CATCH_UP, async || {
            let owner: serde_json::Value =
                serde_json::from_slice(&fs::read(&owner).unwrap()).unwrap();
            (owner[field].as_u64() >= Some(count)).then_some(()).ok_or(owner.to_string())
        })
        .await;
    }

    async fn holds(&self, count: u64) {
        eventually(&format!("the store has {count} objects"), CATCH_UP, async || {
            let objects = self.objects();
            (objects.len() as u64 == count).then_some(()).ok_or(format!("{objects:?}"))
        })
        .await;
    }
}

/// Empty if there is no such directory.
fn files(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().map(|it| it.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|it| it.to_string_lossy().ends_with(ending)).collect();
    paths.sort();
    paths
}

fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
}

async fn start(brokers: u64, settings: &[(&str, &str)]) -> (Store, Site) {
    let store = Store::new();
    let plan = plan(brokers, &store.url());
    let plan = settings.iter().fold(plan, |plan, (key, value)| plan.set(key, value));
    (store, Site::start(plan, "", &[]).await)
}

impl Site {
    /// Messages 0 to 39 and 40 to 79 are in an object each, and 80 to 119 are local.
    async fn fill(&self) {
        for end in [40, 80] {
            self.send(end - 40..end).await;
            self.offload(end).await;
        }
        self.send(80..120).await;
    }

    /// Runs `mqadmin`, and returns the output of its success or failure.
    async fn mqadmin(&self, line: &str) -> Result<String, String> {
        let endpoint = self.cluster.nameservers[0].address.to_string();
        let (code, output) = mqadmin::run(&self.cluster, &endpoint, line, mqadmin::TIMEOUT).await;
        if code == 0 { Ok(output) } else { Err(output) }
    }

    async fn delete_topic(&self) {
        self.change(Change::DeleteTopic(TOPIC.into())).await;
    }

    /// Waits until neither objects nor their records are left.
    async fn empties(&self, store: &Store) {
        store.holds(0).await;
        self.until("no object is recorded", |it| {
            it.dropped_objects == 0 && it.topics.iter().all(|topic| topic.objects == 0)
        })
        .await;
    }

    async fn transfer_to(&self, node: &Node) {
        eventually("leadership is transferred", CATCH_UP, async || {
            let id = node.status().await.map_err(|it| it.to_string())?.node_id;
            call!(
                self.transfer_leader(TransferLeaderRequest {
                    broker_name: BROKER.into(),
                    node_id: id,
                })
            )
        })
        .await;
    }
}
