//! listBackups, verifyBackup and deleteBackup. They read the store directly, and need no cluster.

use anyhow::{Result, bail, ensure};
use clap::{Args, Subcommand};
use proto::BrokerName;
use raftmq_backup::{Backup, Error, Store, StoreUrl, format_time, verify_directory};
use serde_json::json;

use crate::{
    admin::ui::{confirmation::Confirmation, progress, time},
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
    Verify(Scope),
    /// Deletes a continuous backup that no broker group writes to. Needs no cluster.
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

impl StoredBackups {
    pub(crate) async fn run(self, as_json: bool) -> Result<Report> {
        let report = match self {
            Self::List(scope) => scope.list().await,
            Self::Verify(scope) => scope.verify(as_json).await,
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
        let (mut listed, mut damage) = (Vec::new(), Vec::new());
        for (broker, backup) in self.backups().await? {
            let (id, snapshots, points) =
                (backup.id(), backup.generations(), backup.restore_points());
            let mut row = |earliest, latest| {
                rows.push([broker.clone(), id.to_owned(), snapshots.to_string(), earliest, latest]);
            };
            for range in &points {
                let text = |at| time::rfc_3339(at).unwrap_or_else(|| format_time(at));
                row(text(*range.start()), text(*range.end()));
            }
            if points.is_empty() {
                row("none".into(), "none".into());
            }
            let points = points
                .iter()
                .map(|it| json!({"earliest_ms": it.start().0, "latest_ms": it.end().0}));
            listed.push(json!({
                "broker": broker,
                "backup_id": id,
                "snapshots": snapshots,
                "restore_points": points.collect::<Vec<_>>(),
            }));
            damage.extend(backup.damage().map(str::to_owned));
        }
        Ok(with_damage(
            Report::new(json!({ "backups": listed, "damage": damage })).rows(rows),
            &damage,
        ))
    }

    async fn verify(&self, as_json: bool) -> Result<Report> {
        let bar = progress::bytes(as_json);
        let mut report = |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        };
        let mut results = Vec::new();
        if let Some(dir) = self.from.backup_directory().filter(|_| self.backup_id.is_none()) {
            let (broker, verified) = verify_directory(&dir, &mut report)?;
            ensure!(
                self.broker.as_ref().is_none_or(|it| it.as_str() == broker),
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
        let (mut listed, mut damage) = (Vec::new(), Vec::new());
        for (broker, id, verified) in results {
            let (objects, bytes, intact) =
                (verified.objects, verified.bytes, verified.damage.is_empty());
            listed.push(json!({"broker": broker, "backup_id": id, "objects": objects, "bytes": bytes, "intact": intact}));
            let result = if intact { "intact" } else { "incomplete" };
            rows.push([
                broker,
                id,
                objects.to_string(),
                indicatif::HumanBytes(bytes).to_string(),
                result.into(),
            ]);
            damage.extend(verified.damage);
        }
        Ok(with_damage(
            Report::new(json!({ "backups": listed, "damage": damage })).rows(rows),
            &damage,
        ))
    }

    async fn delete(&self, confirmation: &Confirmation) -> Result<Report> {
        let Ok([(broker, backup)]) = <[_; 1]>::try_from(self.backups().await?) else {
            bail!("several broker names have this backup id; choose one with -b");
        };
        confirmation.get(&format!("delete backup {backup} of {broker}"))?;
        let id = backup.id().to_owned();
        let _spinner = progress::spinner(format!("deleting backup {id}"));
        backup.delete().await?;
        let report = Report::new(json!({ "broker": broker, "backup_id": id }));
        Ok(report.line(format!("deleted backup {id} of {broker}")))
    }
}

fn with_damage(report: Report, damage: &[String]) -> Report {
    match damage.is_empty() {
        true => report,
        false => {
            damage.iter().fold(report, Report::line).failing("a backup is incomplete or corrupt")
        }
    }
}
