//! Builds the configuration of the Raft replica from the broker's settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raft::{NodeId, Secret};

use super::error::ServerError;
use crate::machine::base::level;
use crate::replica::classic_settings;
use crate::settings::{Config, Flush};
use crate::store::data_dir::DataDir;

pub(super) fn raft_config(
    config: &Config,
    data_dir: &DataDir,
    advertised: &[String],
) -> Result<raft::Config, ServerError> {
    let peers: BTreeMap<NodeId, String> =
        config.raft_peers.0.iter().map(|(id, at)| (NodeId(*id), at.clone())).collect();
    let mut raft = raft::Config::new(
        NodeId(config.node_id),
        config.broker_name.clone(),
        peers,
        &*advertised[0],
        data_dir.raft(),
    );
    raft.client_addrs = advertised.to_vec();
    let given = |address: &String| (!address.is_empty()).then(|| address.clone());
    raft.join.clone_from(&config.join.0);
    raft.listen = given(&config.raft_listen);
    raft.raft_addr = given(&config.raft_advertise);
    raft.flush = match config.flush {
        Flush::Sync => raft::Flush::Sync,
        Flush::Async => raft::Flush::Async,
    };
    raft.secret = secret(&config.raft_secret_file)?;
    raft.segment_size = config.log.segment_size.0;
    raft.limits.command_bytes = classic_settings::command_bytes(config);
    raft.snapshot_rate = config.raft.snapshot_rate.0;
    raft.scrub_rate = config.raft.scrub_rate.0;
    raft.scrub_interval = config.raft.scrub_interval;
    raft.disk_fault = config.disk_fault().expect("validated");
    raft.preferred_leader = config.raft.preferred_leader;
    raft.feature_level = level::supported_level();
    raft.timing.heartbeat = config.raft.heartbeat_interval;
    raft.timing.election_min = config.raft.election_timeout_min;
    raft.timing.election_max = config.raft.election_timeout_max;
    Ok(raft)
}

fn secret(path: &PathBuf) -> Result<Option<Secret>, ServerError> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    let bytes =
        std::fs::read(path).map_err(|source| ServerError::Secret { path: path.clone(), source })?;
    warn_of_byte_order_mark(path);
    // Editors add an unintended trailing newline.
    Ok(Some(Secret::new(bytes.trim_ascii())?))
}

pub(super) fn warn_of_byte_order_mark(path: &Path) {
    if let Some(warning) = proto::operator::byte_order_mark_warning(path) {
        tracing::warn!("{warning}");
    }
}
