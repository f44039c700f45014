//! Before a broker group bootstraps: restores it if asked to, and refuses to hide an existing backup.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use raftmq_backup::{Store, StoreUrl};
use tokio::sync::oneshot;

use super::{
    restore::{Note, Selection, restore},
    task::BackupTask,
};
use crate::node::{
    config::{EffectiveConfig, backup as settings},
    data_dir::{self, DataDir},
};

/// Returns the uploader, if `backup.url` is set. A node with data starts without contacting the store.
pub(crate) async fn prepare(
    effective: &EffectiveConfig,
    raft: &raft::Config,
    data_dir: &DataDir,
) -> Result<Option<BackupTask>> {
    let (values, dir) = (effective.values(), &effective.startup().config.data_dir);
    let (url, from) = (values.get(&settings::URL), values.get(&settings::RESTORE_FROM));
    let selection = Selection {
        until: values.get(&settings::RESTORE_UNTIL),
        backup_id: values.get(&settings::RESTORE_BACKUP_ID),
        allow_partial: values.get(&settings::RESTORE_ALLOW_PARTIAL),
    };
    ensure!(
        from.is_some() || selection == Selection::default(),
        "the other restore settings need restore.from"
    );
    if url.is_none() && from.is_none() {
        return Ok(None);
    }
    let store = url.as_ref().map(Store::open).transpose().context("backup.url")?;
    let founder = raft::bootstrap_node_id(raft).await?;
    match (founder.map(|node_id| raft::Config { node_id, ..raft.clone() }), from, url) {
        (Some(founder), Some(from), _) => {
            data_dir::make_private(dir)?;
            let restore = restore_now(from, selection, founder, data_dir);
            raft.startup.during("restoring a backup", restore).await.context("restore.from")?;
        }
        (Some(founder), None, Some(url)) => {
            let check = require_no_backup(&url, &founder, dir);
            raft.startup.during("looking for an existing backup", check).await?;
        }
        (None, Some(_), _) => {
            tracing::warn!(
                "restore.from has no effect, because the broker group has data; remove it"
            );
        }
        (_, None, _) => {}
    }
    store.map(BackupTask::new).transpose().context("start the backup's thread")
}

async fn restore_now(
    from: StoreUrl,
    selection: Selection,
    raft: raft::Config,
    data_dir: &DataDir,
) -> Result<()> {
    let (state_dir, (done, result)) = (data_dir.state(), oneshot::channel());
    std::thread::Builder::new().name("restore".into()).spawn(move || {
        let print = |note| match note {
            Note::Progress(text) => tracing::info!("{text}"),
            Note::Warning(text) => tracing::warn!("{text}"),
        };
        let restored = restore(from.to_string().as_ref(), &selection, &raft, &state_dir, &print);
        // The start may have been aborted.
        let _ = done.send(restored);
    })?;
    let restored = result.await??;
    tracing::info!(last = %restored.last, group = %restored.group, "backup restored");
    Ok(())
}

async fn require_no_backup(url: &StoreUrl, raft: &raft::Config, data_dir: &Path) -> Result<()> {
    let (name, node) = (&raft.broker_name, raft.node_id);
    // A client of its own, so that the uploader inherits no connection of this runtime.
    let backups = raftmq_backup::list(&Store::open(url)?, name).await.with_context(|| {
        format!("{name} has no data, and does not start until backup.url shows that it has no backup either")
    })?;
    let found = backups.iter().filter(|it| it.generations() > 0 || it.damage().is_some());
    let found: Vec<String> = found.map(ToString::to_string).collect();
    if found.is_empty() {
        return Ok(());
    }
    let peers: Vec<String> = raft.peers.iter().map(|(id, at)| format!("{id}={at}")).collect();
    bail!(
        "neither this node nor a reachable peer has the data of {name}, but backup.url has its \
         backup:\n  {}\n\
         If another replica has data, start it first. Otherwise set restore.from, or run on each node:\n  \
         broker restore --from '{url}' --broker-name {name} --node-id {node} --data-dir '{}' --raft-peers {}\n\
         To start empty instead, change backup.url or run mqadmin deleteBackup",
        found.join("\n  "),
        data_dir.display(),
        peers.join(","),
    )
}
