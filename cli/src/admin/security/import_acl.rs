//! importAcl.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use proto::users::change_user_request::Change;
use serde::Serialize;

use super::{
    acl,
    plain_acl::PlainAcl,
    users::{self, Target, User},
};
use crate::{
    admin::{session::Session, ui::progress},
    output::Report,
    terminal, yaml,
};

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The plain_acl.yml. All of it is validated before anything is changed.
    file: PathBuf,
    #[command(flatten)]
    target: Target,
    /// Shows the users and policies, and changes nothing. Needs no cluster.
    #[arg(long = "dryRun", alias = "dry-run")]
    pub(crate) dry_run: bool,
}

impl Import {
    fn read(&self) -> Result<PlainAcl> {
        let file = yaml::read(&self.file).and_then(|root| PlainAcl::parse(&root));
        file.with_context(|| format!("read {}", self.file.display()))
    }

    pub(crate) fn preview(self) -> Result<Report> {
        Ok(report(&self.read()?, None))
    }

    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let file = self.read()?;
        let users = self.target.users(session).await?;
        let mut ordered: Vec<_> = file.users.iter().collect();
        // The caller's own account goes last: replacing it may revoke the right to continue.
        let is_caller = |name: &str| Some(name) == session.operator.connector.user();
        ordered.sort_by_key(|(name, _)| is_caller(name));
        let total = ordered.len();
        let mut changed = 0;
        let bar = progress::bar("accounts", u64::try_from(total)?);
        for (done, (name, account)) in ordered.into_iter().enumerate() {
            let result = users.change(name, Change::Replace(account.clone())).await;
            changed += usize::from(result.with_context(|| {
                format!(
                    "at least {done} of {total} accounts imported (safe to repeat); account {name}"
                )
            })?);
            bar.inc(1);
        }
        bar.finish_and_clear();
        if let Some((name, _)) = file.users.iter().find(|(name, _)| is_caller(name)) {
            terminal::warn(&format!(
                "your own user {name} now has the file's secret key and rights"
            ));
        }
        Ok(report(&file, Some(changed)))
    }
}

#[derive(Serialize)]
struct Output<'a> {
    dry_run: bool,
    changed: usize,
    users: &'a [User<'a>],
    #[serde(flatten)]
    policies: acl::Listing<'a>,
    not_imported: &'a [String],
}

/// `changed` is `None` for a dry run.
fn report(file: &PlainAcl, changed: Option<usize>) -> Report {
    let (policies, rows) = acl::listing(&file.users);
    let total = file.users.len();
    let users: Vec<_> = file.users.iter().map(User::of).collect();
    let report = Report::new(Output {
        dry_run: changed.is_none(),
        changed: changed.unwrap_or(0),
        users: &users,
        policies,
        not_imported: &file.not_imported,
    });

    let report = report.rows(users::rows(&users)).line("").rows(rows);
    let notes = file.not_imported.iter().map(|note| format!("not imported: {note}"));
    notes.fold(report, Report::line).line(match changed {
        Some(changed) => format!("{total} accounts imported, {changed} of them new or changed"),
        None => format!("dry run: {total} accounts are valid; nothing was changed"),
    })
}
