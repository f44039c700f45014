//! listBackups, verifyBackup and deleteBackup. They read the store directly, and need no cluster.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};
use proto::BrokerName;
use raftmq_backup::{Backup, Error, Store, StoreUrl, Verified, format_time, verify_directory};
use serde::Serialize;

use crate::{
    admin::{
        server_command::server_command,
        ui::{confirmation::Confirmation, progress, time},
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Subcommand)]
pub(crate) enum StoredBackups {
    /// Lists the restore points of continuous backups. Needs no cluster.
    #[command(name = "listBackups")]
    List(Scope),
    /// Reads a backup completely, and names each missing or corrupt object. Needs no cluster.
    #[command(name = "verifyBackup")]
    Verify {
        #[command(flatten)]
        scope: Scope,
        /// Also restores the latest point into a temporary directory in DIR, which opens the state
        /// and replays the log. Needs `broker`, and the disk space of one replica.
        #[arg(long = "restoreIn", alias = "restore-in", value_name = "DIR")]
        restore_in: Option<PathBuf>,
    },
    /// Deletes a continuous backup that no broker group writes to and no backup needs. Needs no cluster.
    #[command(name = "deleteBackup", mut_arg("backup_id", |id| id.required(true).help("The backup")))]
    Delete {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Scope {
    /// The value of backup.url, or a directory. Credentials come from the AWS_* variables.
    #[arg(long, value_name = "URL", value_parser = |text: &str| StoreUrl::or_path(text))]
    from: StoreUrl,
    /// The broker group [default: all].
    #[arg(short = 'b', long = "brokerName", alias = "broker-name")]
    broker: Option<BrokerName>,
    /// One backup [default: all].
    #[arg(long = "backupId", alias = "backup-id", value_name = "ID")]
    backup_id: Option<String>,
}

#[derive(Serialize)]
struct Backups<'a, T> {
    backups: Vec<T>,
    damage: &'a [String],
}

#[derive(Serialize)]
struct BackupName<'a> {
    broker: &'a str,
    backup_id: &'a str,
}

#[derive(Serialize)]
struct Listed<'a> {
    broker: &'a str,
    backup_id: &'a str,
    snapshots: usize,
    needs: Vec<&'a str>,
    restore_points: Vec<TimeRange>,
}

#[derive(Serialize)]
struct TimeRange {
    earliest_ms: u64,
    latest_ms: u64,
}

#[derive(Serialize)]
struct Checked {
    broker: String,
    backup_id: String,
    objects: u64,
    bytes: u64,
    intact: bool,
}

impl StoredBackups {
    pub(crate) async fn run(self, as_json: bool) -> Result<Report> {
        let report = match self {
            Self::List(scope) => scope.list().await,
            Self::Verify { scope, restore_in } => {
                scope.verify(restore_in.as_deref(), as_json).await
            }
            Self::Delete { scope, confirmation } => return scope.delete(&confirmation).await,
        };
        report.map_err(|error| match error.downcast_ref() {
            Some(Error::Store { .. }) => Failure::NotDone(error.to_string()).into(),
            _ => error,
        })
    }
}

impl Scope {
    /// The selected backups, with their broker names; at least one.
    async fn backups(&self) -> Result<Vec<(String, Backup)>> {
        let from = &self.from;
        ensure!(
            from.backup_directory().is_none(),
            "{from} is a backup directory, not a continuous backup"
        );
        let store = Store::open(from)?;
        let names = match &self.broker {
            Some(name) => vec![name.to_string()],
            None => raftmq_backup::broker_names(&store).await?,
        };
        let mut found = Vec::new();
        for name in names {
            let backups = raftmq_backup::list(&store, &name).await?;
            found.extend(backups.into_iter().map(|backup| (name.clone(), backup)));
        }
        found.retain(|(_, backup)| self.backup_id.as_ref().is_none_or(|id| id == backup.id()));
        ensure!(!found.is_empty(), "{from} has no matching backup");
        Ok(found)
    }

    async fn list(&self) -> Result<Report> {
        let mut rows = Rows::new(["broker", "backup id", "snapshots", "earliest", "latest"]);
        let mut listed = Vec::new();
        let mut damage = Vec::new();
        let mut notes = Vec::new();
        let backups = self.backups().await?;
        for (broker, backup) in &backups {
            let id = backup.id();
            let snapshots = backup.generations();
            let mut row = |earliest, latest| {
                rows.push([broker.clone(), id.to_owned(), snapshots.to_string(), earliest, latest]);
            };
            let mut restore_points = Vec::new();
            for (earliest, latest) in
                backup.restore_points().into_iter().map(RangeInclusive::into_inner)
            {
                let text = |at| time::rfc_3339(at).unwrap_or_else(|| format_time(at));
                row(text(earliest), text(latest));
                restore_points.push(TimeRange { earliest_ms: earliest.0, latest_ms: latest.0 });
            }
            if restore_points.is_empty() {
                row("none".into(), "none".into());
            }

            let needs: Vec<_> = backup.needs().collect();
            damage.extend(backup.damage().map(str::to_owned));
            notes
                .extend(needs.iter().map(|base| format!("{id} still needs the objects of {base}")));
            listed.push(Listed { broker, backup_id: id, snapshots, needs, restore_points });
        }

        let report = Report::new(Backups { backups: listed, damage: &damage }).rows(rows);
        Ok(with_damage(notes.iter().fold(report, Report::line), &damage))
    }

    /// Returns the reason why a backup cannot be restored, if there is one.
    async fn try_restore(&self, broker: &str, id: &str, dir: &Path) -> Result<Option<String>> {
        let _spinner = progress::spinner(format!("restoring {broker}"));
        let dir =
            tempfile::Builder::new().prefix("verify-").tempdir_in(dir).context("--restoreIn")?;
        let mut restore = server_command("broker")?;
        restore.args(["restore", "--node-id=1", "--raft-peers=1=127.0.0.1:1", "--data-dir"]);
        restore.arg(dir.path()).args(["--broker-name", broker, "--from", &self.from.to_string()]);
        restore.args((!id.is_empty()).then(|| format!("--backup-id={id}")));
        let output = restore.kill_on_drop(true).output().await;
        let output = output.context("cannot start broker; install it beside mqadmin or in PATH")?;
        let text = String::from_utf8_lossy(&output.stderr);
        let reason = text.split_once("Error: ").map_or(&*text, |(_, reason)| reason).trim();
        Ok((!output.status.success())
            .then(|| format!("the trial restore of {broker} failed: {reason}")))
    }

    async fn verify(&self, restore_in: Option<&Path>, as_json: bool) -> Result<Report> {
        ensure!(restore_in.is_none_or(Path::is_dir), "--restoreIn must be an existing directory");
        let bar = progress::bytes(as_json);
        let mut report = |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        };
        let mut results = Vec::new();
        if let Some(dir) = self.from.backup_directory().filter(|_| self.backup_id.is_none()) {
            let (broker, verified) = verify_directory(&dir, &mut report)?;
            ensure!(
                self.broker.as_ref().is_none_or(|wanted| wanted.as_str() == broker),
                "it is a backup of {broker}"
            );
            results.push((broker, String::new(), verified));
        } else {
            for (broker, backup) in self.backups().await? {
                bar.set_message(broker.clone());
                results.push((broker, backup.id().to_owned(), backup.verify(&mut report).await?));
            }
        }
        bar.finish_and_clear();
        let mut rows = Rows::new(["broker", "backup id", "objects", "size", "result"]);
        let mut listed = Vec::new();
        let mut damage = Vec::new();
        for (broker, id, mut verified) in results {
            if let Some(dir) = restore_in.filter(|_| verified.damage.is_empty()) {
                verified.damage.extend(self.try_restore(&broker, &id, dir).await?);
            }
            let Verified { objects, bytes, .. } = verified;
            let intact = verified.damage.is_empty();
            let result = if intact { "intact" } else { "incomplete" };
            let size = indicatif::HumanBytes(bytes).to_string();
            rows.push([broker.clone(), id.clone(), objects.to_string(), size, result.into()]);
            listed.push(Checked { broker, backup_id: id, objects, bytes, intact });
            damage.extend(verified.damage);
        }

        let report = Report::new(Backups { backups: listed, damage: &damage }).rows(rows);
        Ok(with_damage(report, &damage))
    }

    async fn delete(&self, confirmation: &Confirmation) -> Result<Report> {
        let Ok([(broker, backup)]) = <[_; 1]>::try_from(self.backups().await?) else {
            bail!("several broker names have this backup id; choose one with -b");
        };
        confirmation.get(&format!("delete backup {backup} of {broker}"))?;
        let id = backup.id().to_owned();
        let _spinner = progress::spinner(format!("deleting backup {id}"));
        backup.delete().await?;
        let report = Report::new(BackupName { broker: &broker, backup_id: &id });
        Ok(report.line(format!("deleted backup {id} of {broker}")))
    }
}

fn with_damage(report: Report, damage: &[String]) -> Report {
    if damage.is_empty() {
        return report;
    }
    damage
        .iter()
        .fold(report, Report::line)
        .failing("a backup is unreadable, incomplete or corrupt")
}
