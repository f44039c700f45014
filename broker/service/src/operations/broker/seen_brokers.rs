//! The names of all RocketMQ brokers that this node has seen, in a file of its data directory.
//!
//! A NameServer forgets a broker that is down, although it may still have messages. `mqadmin
//! moveTopic` collects these names from all nodes.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use proto::ErrorChain;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::settings::EffectiveConfig;

/// One name a line. The task of each NameServer appends to it, so a name may repeat.
const FILE: &str = "rocketmq-brokers";

fn path(config: &EffectiveConfig) -> PathBuf {
    config.config.data_dir.join(FILE)
}

fn read(path: &Path) -> io::Result<BTreeSet<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        text => Ok(text?.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()),
    }
}

fn add(path: &Path, names: &BTreeSet<String>) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    for name in names.difference(&read(path)?) {
        // The line break comes first, so that it also ends a torn line.
        file.write_all(format!("\n{name}").as_bytes())?;
    }
    file.sync_all()?;
    // The file may be new.
    File::open(path.with_file_name("."))?.sync_all()
}

/// The names for `brokerStatus`; `None` unless this node has joined a RocketMQ cluster.
pub(super) fn runtime_entry(config: &EffectiveConfig) -> Option<(&'static str, String)> {
    let has_joined = !config.config.rocketmq.namesrv.is_empty();
    let path = path(config);
    has_joined.then(|| match read(&path) {
        Ok(names) => ("rocketmqBrokers", Vec::from_iter(names).join(",")),
        Err(error) => ("rocketmqBrokersError", format!("read {}: {error}", path.display())),
    })
}

#[derive(Default)]
pub struct Recorder {
    recorded: usize,
    has_warned: bool,
}

impl Recorder {
    /// `names` only grows from call to call.
    pub async fn record(&mut self, config: &EffectiveConfig, names: &BTreeSet<String>) {
        if names.len() == self.recorded {
            return;
        }
        let path = path(config);
        let all = names.clone();
        match spawn_blocking(move || add(&path, &all)).await {
            Ok(Ok(())) => *self = Self { recorded: names.len(), has_warned: false },
            Ok(Err(error)) if !self.has_warned => {
                self.has_warned = true;
                warn!(error = %ErrorChain(&error), file = FILE, "failed to record RocketMQ's brokers; retrying");
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
}
