//! `broker restore`: creates a replica of a new group from a backup, offline.

use std::io::{self, Write as _};
use std::time::Instant;

use anyhow::Context as _;
use raft::{NodeId, StagedRestore};

use super::job::RestoreJob;
use super::progress::Note;
use crate::machine::Frontier;
use crate::settings::subcommands::Restore;
use crate::settings::{self, EffectiveConfig, Size};
use crate::store::data_dir::{DataDir, LOST_FOUND};
use crate::store::{Rocks, RocksConfig};

impl Restore {
    /// Restores the backup, and prints the next steps to standard output.
    ///
    /// # Errors
    /// The backup, the directory or the list of peers cannot be used.
    pub fn run(self) -> anyhow::Result<()> {
        let started = Instant::now();
        let job = self.into_job()?;
        let restored = job.run(print).with_context(|| format!("restore {}", job.from.display()))?;
        let node = job.raft.node_id;
        let name = &job.raft.broker_name;
        let mut out = io::stdout().lock();
        writeln!(
            out,
            "restored up to entry {} as node {node} of {name}, group {}; took {:.1} s\n\
             start it with --node-id {node}, --broker-name {name}, --data-dir {}, --raft-peers as \
             above and --set log.segment_size={}",
            restored.last.index,
            restored.group,
            started.elapsed().as_secs_f64(),
            job.config.config.data_dir.display(),
            Size(restored.segment_size),
        )?;
        Ok(out.flush()?)
    }

    fn settings(&self) -> anyhow::Result<EffectiveConfig> {
        let data_dir =
            self.data_dir.as_ref().map(|path| path.to_str().context("--data-dir is not UTF-8"));
        let mut args = settings::Args {
            data_dir: data_dir.transpose()?.map(str::to_owned),
            broker_name: self.broker_name.as_ref().map(ToString::to_string),
            node_id: self.node_id.map(|id| id.to_string()),
            raft_peers: self.raft_peers.clone().map(Into::into),
            config: self.config.clone(),
            set: self.set.clone(),
            ..settings::Args::default()
        };
        // A command line that says everything may run beside a broker with other settings.
        let flags = [&args.data_dir, &args.broker_name, &args.node_id, &args.raft_peers];
        let is_complete = self.from.is_some() && !flags.contains(&&None);
        let mut environment = Vec::new();
        if !is_complete || args.config.is_some() || !args.set.is_empty() {
            environment.extend(gateway_core::layers::environment());
            args.config = args.config.or(std::env::var_os("RAFTMQ_CONFIG").map(Into::into));
        }
        let (config, warnings) = EffectiveConfig::load(&args, environment).context("settings")?;
        warnings.into_iter().map(Note::Warning).for_each(print);
        Ok(config)
    }

    fn into_job(self) -> anyhow::Result<RestoreJob> {
        let config = self.settings()?;
        let own = &config.config;
        anyhow::ensure!(
            own.join.0.is_empty(),
            "a restore creates a group: replace join by raft_peers"
        );
        let selection = self.selection.or_settings(&config);
        let (key, url) = if selection.from_tier {
            ("tier.url", &own.tier.url)
        } else {
            ("backup.url", &own.backup.url)
        };
        let url = own.restore.from.as_ref().or(url.as_ref());
        let from = self.from.or(url.map(|url| url.to_string().into()));
        let from = from.with_context(|| format!("give --from, or set restore.from or {key}"))?;
        let data_dir = DataDir::lock(&own.data_dir)?;
        anyhow::ensure!(
            !has_state(&data_dir) || StagedRestore::is_interrupted(&data_dir.raft())?,
            "{} already contains broker state: restore into an empty directory",
            own.data_dir.display()
        );
        let peers = own.raft_peers.0.iter().map(|(id, at)| (NodeId(*id), at.clone())).collect();
        let address = own.advertise.0.first().unwrap_or(&own.listen.0[0]);
        let mut raft = raft::Config::new(
            NodeId(own.node_id),
            &own.broker_name,
            peers,
            address,
            data_dir.raft(),
        );
        if own.node_id == 0 {
            raft.listen = [&own.raft_advertise, &own.raft_listen]
                .into_iter()
                .find(|address| !address.is_empty())
                .cloned();
            raft.node_id = raft::founder_id(&raft).unwrap_or(raft.node_id);
        }
        Ok(RestoreJob { from, selection, config, raft, data_dir })
    }
}

/// A broker that only waited for its peers leaves a store without entries, which does not count.
fn has_state(data_dir: &DataDir) -> bool {
    let mut files = data_dir.state().read_dir().into_iter().flatten().flatten();
    let frontier = || Frontier::load(&Rocks::open_read_only(&RocksConfig::new(data_dir.state()))?);
    files.any(|file| file.file_name() != LOST_FOUND)
        && !frontier().is_ok_and(|frontier| frontier.applied.is_none())
}

fn print(note: Note) {
    // The terminal may be gone.
    let _ = match note {
        Note::Progress(text) => writeln!(io::stderr(), "{text}"),
        Note::Warning(text) => writeln!(io::stderr(), "warning: {text}"),
    };
}
