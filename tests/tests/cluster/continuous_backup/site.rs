//! A cluster with a continuous backup, and the steps of an operator.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proto::clock::wall_now;
use serde_json::Value;
use tests::cluster::ClusterBuilder;
use tests::node::Node;
use tests::object_store::WITH_KEYS;
use tests::process::run_to_end;
use tests::{Cluster, Ledger, Producer, binaries, eventually};
use tokio::task::JoinSet;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) url: String,
    /// The arguments of `env` for brokers and tools.
    environment: Vec<String>,
}

impl Site {
    /// Starts with the topics `orders` and `traffic`.
    pub(crate) async fn start(plan: ClusterBuilder, url: &str, variables: &[&str]) -> Self {
        let cluster = plan.set("log.segment_size", "16MiB").set("backup.url", url).lay_out().await;
        let mut site = Site { cluster, url: url.to_owned(), environment: Vec::new() };
        site.set_environment(variables);
        site.cluster.nameservers[0].start();
        site.cluster.nodes.iter().for_each(|node| node.start());
        for group in &site.cluster.groups {
            group.leader().await;
        }
        for topic in ["orders", "traffic"] {
            site.cluster.topic(topic, 4).await;
        }
        site
    }

    /// For the next start of each process.
    pub(crate) fn set_environment(&mut self, variables: &[&str]) {
        self.environment = WITH_KEYS.iter().chain(variables).map(ToString::to_string).collect();
        for node in &self.cluster.nodes {
            node.process().set_prefix(self.environment.clone());
        }
    }

    /// Runs a command with `--from` this backup, and returns the output of its success or failure.
    pub(crate) async fn run(&self, program: &str, line: &str) -> Result<String, String> {
        let program = binaries::program(program).display().to_string();
        let words = self.environment[1..].iter().chain([&program]).map(String::as_str);
        let words: Vec<_> =
            words.chain(line.split_whitespace()).chain(["--from", &self.url]).collect();
        let (status, output) =
            run_to_end("env".as_ref(), &words, self.cluster.scratch.path(), TIMEOUT).await;
        if status.success() { Ok(output) } else { Err(output) }
    }

    /// The backups of broker-a, oldest first.
    pub(crate) async fn backups(&self) -> Result<Vec<Value>, String> {
        let listed = self.run("mqadmin", "listBackups -b broker-a --json").await?;
        Ok(serde_json::from_str::<Value>(&listed).unwrap()["backups"].as_array().unwrap().clone())
    }

    /// Waits until a backup holds everything acknowledged so far, and returns it.
    pub(crate) async fn backed_up(&self) -> Value {
        let now = wall_now().0;
        eventually("the backup is current", TIMEOUT, async || {
            let backups = self.backups().await?;
            let latest =
                |it: &Value| it["restore_points"].as_array()?.last()?["latest_ms"].as_u64();
            backups.iter().find(|it| latest(it) > Some(now)).cloned().ok_or(format!("{backups:?}"))
        })
        .await
    }

    /// Waits until no backup needs the objects of another.
    pub(crate) async fn independent(&self) {
        eventually("each backup has its own copy", TIMEOUT, async || {
            let backups = self.backups().await?;
            backups
                .iter()
                .all(|it| it["needs"][0].is_null())
                .then_some(())
                .ok_or(format!("{backups:?}"))
        })
        .await;
    }

    /// A time, and the state's digest at that time.
    pub(crate) async fn moment(&self) -> (u64, String) {
        let (leader, _) = self.cluster.leader().await;
        eventually("no entry is applied for a moment", TIMEOUT, async || {
            let before = leader.digest().await.unwrap();
            let time = wall_now().0 + 20;
            tokio::time::sleep(Duration::from_millis(200)).await;
            let last = leader.status().await.map_err(|error| error.to_string())?.last;
            (before.0 == last).then_some((time, before.1)).ok_or(format!("entry {last}"))
        })
        .await
    }

    /// Sends to `traffic` until it is dropped. These messages may be lost.
    pub(crate) fn load(&self) -> JoinSet<()> {
        let producer =
            Producer::new(&self.cluster.access_points(), "traffic", &Arc::new(Ledger::new()));
        JoinSet::from_iter([async move {
            loop {
                producer.send(20, 4).await;
            }
        }])
    }

    pub(crate) fn nodes(&self) -> &[Arc<Node>] {
        &self.cluster.groups[0].nodes
    }

    pub(crate) fn lose_all_disks(&self) {
        self.cluster.groups[0].kill();
        self.nodes().iter().for_each(|node| node.wipe());
    }

    pub(crate) async fn restore_into(&self, dir: &Path, flags: &str) -> Result<String, String> {
        let line = format!("restore --broker-name broker-a --data-dir {} {flags}", dir.display());
        self.run("broker", &line).await
    }

    /// Restores a single replica that is never started.
    pub(crate) async fn try_restore(&self, flags: &str) -> Result<String, String> {
        let dir = tempfile::tempdir_in(self.cluster.scratch.path()).unwrap();
        let flags = format!("--node-id 1 --raft-peers 1=127.0.0.1:1 {flags}");
        let result = self.restore_into(dir.path(), &flags).await;
        assert_eq!(dir.path().join("raft/identity").exists(), result.is_ok(), "{result:?}");
        result
    }

    /// Restores and starts broker-a, and returns the output for its first node.
    pub(crate) async fn restore(&self, flags: &str) -> String {
        let restores = self.nodes().iter().map(async |node| {
            let flags =
                format!("--node-id {} --raft-peers {} {flags}", node.id, self.cluster.peers());
            self.restore_into(node.directory(), &flags).await.unwrap()
        });
        let mut outputs = futures::future::join_all(restores).await;
        self.cluster.groups[0].start();
        self.cluster.leader().await;
        for node in self.nodes() {
            assert!(!node.process().log().contains("no leader: voting again"), "it waited 30 s");
        }
        outputs.remove(0)
    }
}

/// Starts a node that must exit, and returns its log.
pub(crate) async fn failed_start(node: &Node) -> String {
    let before = node.process().log().len();
    node.start();
    assert!(!node.exit(TIMEOUT).await.unwrap().success());
    node.process().log().split_off(before)
}

#[track_caller]
pub(crate) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}
