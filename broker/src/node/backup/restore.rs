//! Restores a continuous backup or a backup directory as one replica of a new group.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use proto::Timestamp;
use raft::{RestoreStep, RestoreSummary, StagedRestore};
use raftmq_backup::{DownloadOptions, Downloaded, Store, StoreUrl, format_time, parse_time};

use crate::engine::{machine::Machine, store};

/// Interval between progress lines of one phase.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

// A restore point of a continuous backup. A doc comment would replace the command's help.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub(super) struct Selection {
    /// Leave out everything after this time, such as 2026-01-02T10:00:00Z [default: the latest].
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) until: Option<Timestamp>,
    /// The backup, if `mqadmin listBackups` shows several for this broker name.
    #[arg(long, value_name = "ID")]
    pub(super) backup_id: Option<String>,
    /// If objects are missing or corrupt, restore the latest point that does not need them.
    #[arg(long)]
    pub(super) allow_partial: bool,
}

/// A line for the operator.
pub(super) enum Note {
    Progress(String),
    Warning(String),
}

/// Creates the replica of `config`, with its state in `state_dir`. Blocks, outside any runtime.
pub(super) fn restore(
    from: &Path,
    selection: &Selection,
    config: &raft::Config,
    state_dir: &Path,
    print: &dyn Fn(Note),
) -> Result<RestoreSummary> {
    let mut progress = Progress { print, phase: "", at: Instant::now() };
    let url = match from.join(proto::backup::MANIFEST).is_file() {
        true => None,
        false => Some(StoreUrl::or_path(from).map_err(anyhow::Error::msg)?),
    };
    let url = match url {
        Some(url) if url.backup_directory().is_none() => url,
        url => {
            ensure!(
                *selection == Selection::default(),
                "a backup directory has one restore point: a time, a backup id and a partial \
                 restore need a continuous backup"
            );
            let dir = url.and_then(|url| url.directory()).unwrap_or_else(|| from.to_owned());
            return Ok(raft::restore(&dir, config, &mut |step| progress.step(step))?);
        }
    };

    let staged = StagedRestore::begin(config)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let Downloaded { manifest, damage, .. } =
        runtime.block_on(download(&url, selection, config, &staged.dir(), &mut progress))?;
    ensure!(
        manifest.broker_name == config.broker_name,
        "it is a backup of {}",
        manifest.broker_name
    );
    for damage in damage {
        print(Note::Warning(format!("{damage}; the restore may lack later entries")));
    }
    let restored = staged.finish(manifest, &mut |step| progress.step(step))?;
    let digest = replay(config, &restored, state_dir, &mut progress).context("replay the log")?;
    let time = format_time(Timestamp(restored.taken_at_ms));
    print(Note::Progress(format!("the last entry is from {time}; state digest {digest}")));
    Ok(restored)
}

async fn download(
    url: &StoreUrl,
    Selection { until, backup_id, allow_partial }: &Selection,
    config: &raft::Config,
    dir: &Path,
    progress: &mut Progress<'_>,
) -> Result<Downloaded> {
    let store = Store::open(url)?;
    let backup =
        raftmq_backup::choose(&store, &config.broker_name, backup_id.as_deref(), *until).await?;
    (progress.print)(Note::Progress(format!("restoring backup {backup}")));
    ensure!(
        until.is_some() || config.peers.len() == 1 || !backup.is_live().await?,
        "a broker group still writes to this backup, so each replica would restore another point: \
         stop that group, or choose a time with --until (restore.until)"
    );
    let mut options = DownloadOptions::default();
    (options.until, options.allow_partial) = (*until, *allow_partial);
    let mut report = |done, total| progress.bytes("downloading and verifying", done, total);
    backup.download(options, dir, &mut report).await.map_err(|error| match error.is_damage() {
        true => anyhow!(
            "{error}; nothing was restored. --allow-partial (restore.allow_partial) restores the \
             latest point that does not need it"
        ),
        false => error.into(),
    })
}

/// Builds the state, and returns its digest.
fn replay(
    config: &raft::Config,
    restored: &RestoreSummary,
    state_dir: &Path,
    progress: &mut Progress<'_>,
) -> Result<String> {
    let rocks = Arc::new(store::Rocks::open(&store::RocksConfig::new(state_dir))?);
    let mut machine = Machine::open(rocks, restored.segment_size, |_effects| {})?;
    let mut report = |done, total| progress.show("replaying", done, total, "entries");
    raft::replay_restored(config, restored, &mut machine, &mut report)?;
    let state = machine.state();
    state.flush()?;
    Ok(state.read().digest().to_string())
}

struct Progress<'a> {
    print: &'a dyn Fn(Note),
    phase: &'static str,
    at: Instant,
}

impl Progress<'_> {
    fn step(&mut self, step: RestoreStep) {
        match step {
            RestoreStep::Checking { done, total } => self.bytes("checking", done, total),
            RestoreStep::Copying { done, total } => self.bytes("copying", done, total),
        }
    }

    fn bytes(&mut self, phase: &'static str, done: u64, total: u64) {
        self.show(phase, done >> 20, total.div_ceil(1 << 20), "MiB");
    }

    fn show(&mut self, phase: &'static str, done: u64, total: u64, unit: &str) {
        if phase != self.phase || self.at.elapsed() >= PROGRESS_INTERVAL {
            (self.phase, self.at) = (phase, Instant::now());
            (self.print)(Note::Progress(format!("{phase}: {done} of {total} {unit}")));
        }
    }
}
