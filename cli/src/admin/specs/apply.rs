//! apply.

use std::{
    collections::HashSet,
    io::{self, Write as _},
    path::PathBuf,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::{
    admin::{LimitedKind, change_request::Change},
    text::escaped,
};
use serde::Serialize;

use super::{
    file::Wanted,
    keep_unread::{self, Fence},
    lagging::Lagging,
    plan::{self, Action, Drift},
    prune::{self, Current},
    users,
};
use crate::{
    admin::{
        brokers::quotas,
        metadata::steps::{Step, run_all},
        security::users::Users,
        session::{
            Session,
            leftovers::Leftover,
            specs::{Specs, has_warned, one_cluster},
        },
        topics::retention::Preview,
        ui::confirmation::Confirmation,
    },
    output::Report,
    terminal,
};

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// A YAML file as exportSpec writes it, a directory of such files, or - for standard input. May
    /// be repeated. A setting that an entry omits gets its default.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", required = true)]
    files: Vec<PathBuf>,
    /// To this cluster; required if the NameServers know several.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Shows the difference and changes nothing. Exits with 5 if there is one.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    /// Also deletes what the files do not list, if its name begins with this and the files have its
    /// section. May be repeated.
    #[arg(long, value_name = "PREFIX", value_parser = prefix)]
    prune: Vec<String>,
    /// Lets --prune and lower limits delete unread messages.
    #[arg(long = "deleteUnread", alias = "delete-unread")]
    delete_unread: bool,
    /// Allows a read count that hides unread messages from consumers, or that is below the write
    /// count.
    #[arg(long = "hideUnread", alias = "hide-unread")]
    hide_unread: bool,
    /// The default: changes nothing if an unread message would be deleted or hidden.
    #[arg(long = "keepUnread", alias = "keep-unread")]
    #[arg(conflicts_with_all = ["delete_unread", "hide_unread"])]
    _keep_unread: bool,
    /// A directory with the secret keys of users, each in a file with the user's name.
    #[arg(long = "secretsDir", value_name = "DIR")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Output<'a> {
    dry_run: bool,
    changes: &'a [Drift],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    leftovers: &'a [Leftover],
}

/// Also takes a policy's form of a prefix, `shop-*`.
fn prefix(text: &str) -> Result<String> {
    let prefix = text.strip_suffix('*').unwrap_or(text);
    ensure!(!prefix.is_empty() && !prefix.contains('*'), "give the beginning of a name");
    Ok(prefix.to_owned())
}

impl Apply {
    pub(crate) async fn run(self, session: &Session, as_json: bool) -> Result<Report> {
        if let Some(directory) = &self.secrets {
            ensure!(directory.is_dir(), "--secretsDir {} is no directory", directory.display());
        }
        let wanted = Wanted::read(&self.files, self.secrets.as_deref())?;
        let session = &session.within(self.cluster.as_deref()).await?;
        let (mut drifts, leftovers) = self.compare(session, &wanted).await?;
        for drift in &mut drifts {
            if let Step::Alter(request) = &mut drift.step {
                request.hide_unread = self.hide_unread;
            }
        }

        if !as_json {
            // A closed pipe must not leave the cluster half changed.
            let _ = print(&drifts);
        }
        let count = |action| drifts.iter().filter(|drift| drift.action == action).count();
        let [created, updated, deleted] =
            [Action::Create, Action::Update, Action::Delete].map(count);
        let report =
            Report::new(Output { dry_run: self.dry_run, changes: &drifts, leftovers: &leftovers });
        let report = leftovers.iter().map(Leftover::line).fold(report, Report::line);
        if drifts.is_empty() {
            return Ok(report.line("the cluster matches the files"));
        }

        if !self.delete_unread {
            keep_unread::check(session, &drifts).await.context("nothing was changed")?;
        }
        let expires_unread = warn_of_expiry(session, &drifts).await;
        let checks = vec![dry_runs(&drifts)];
        let checked = run_all(session, "checking", checks).await.map_err(|(_, error)| error);
        if self.dry_run {
            // A user who may only read can still look for drift.
            if let Err(error) = checked {
                keep_unread::check_read_counts(session, &drifts).await?;
                terminal::warn(&format!("this user's run would fail: {error:#}"));
            }
            let counts = format!("{created} to create, {updated} to update, {deleted} to delete");
            return Ok(report.line(format!("dry run: {counts}; nothing was changed")).drifted());
        }
        checked.context("nothing was changed")?;
        if deleted > 0 {
            self.confirmation.get(&format!("apply this, with {deleted} deletions"))?;
        } else if expires_unread || has_warned() {
            self.confirmation.get_at_terminal("apply this")?;
        }

        let mut fence = Fence::default();
        if let Err(error) = self.change(session, drifts, &mut fence).await {
            fence.reopen(session).await;
            return Err(error);
        }
        Ok(report.line(format!("{created} created, {updated} updated, {deleted} deleted")))
    }

    async fn change(&self, session: &Session, drifts: Vec<Drift>, fence: &mut Fence) -> Result<()> {
        if !self.delete_unread {
            fence.close(session, &drifts).await.context("nothing was applied")?;
        }

        let total = drifts.len();
        run_all(session, "applying", stages(session, drifts)).await.map_err(|(done, error)| {
            error.context(format!("at least {done} of {total} changes made (safe to repeat)"))
        })
    }

    /// Returns the changes, and the leftovers of failed deletions that those do not settle.
    async fn compare(
        &self,
        session: &Session,
        wanted: &Wanted,
    ) -> Result<(Vec<Drift>, Vec<Leftover>)> {
        let brokers = one_cluster(session).await?;
        let users = Users(session.clone());
        let specs = Specs::read(session).await?;
        let mut current = Current { specs, quotas: Vec::new(), users: Default::default() };
        let is_needed = |section, is_empty: bool| {
            wanted.sections.contains(section) && !(is_empty && self.prune.is_empty())
        };
        if is_needed("quotas", wanted.quotas.is_empty()) {
            current.quotas = quotas::list(session).await.context("list the quotas")?;
        }
        if is_needed("users", wanted.users.is_empty()) {
            current.users = users.list("").await.context("list the users")?.into_iter().collect();
        }

        let lagging =
            if brokers.len() > 1 { Lagging::read(session).await? } else { Lagging::default() };

        let mut drifts = Vec::new();
        for (name, topic) in &wanted.topics {
            let missing = lagging.of_spec(LimitedKind::Topic, name);
            let drift =
                plan::topic(&topic.value, current.specs.topics.get(name), &brokers, missing);
            drifts.extend(drift.with_context(|| format!("nothing was changed: {}", topic.place))?);
        }
        for (name, group) in &wanted.groups {
            let behind = lagging.of_spec(LimitedKind::Group, name);
            drifts.extend(plan::group(&group.value, current.specs.groups.get(name), behind));
        }
        for ((kind, name), quota) in &wanted.quotas {
            let old =
                current.quotas.iter().find(|quota| quota.kind() == *kind && quota.name == *name);
            drifts.extend(plan::quota(&quota.value, old, lagging.of_quota(*kind, name)));
        }
        for (name, user) in &wanted.users {
            let drift = users::compare(&users, name, &user.value, current.users.get(name)).await;
            drifts.extend(drift.with_context(|| format!("nothing was changed: user {name}"))?);
        }
        drifts.extend(prune::deletions(session, wanted, &current, &self.prune).await?);

        let mut leftovers = lagging.leftovers;
        leftovers.retain(|leftover| !drifts.iter().any(|drift| settles(drift, leftover)));
        Ok((drifts, leftovers))
    }
}

/// Whether a change deletes the leftover, or brings it back in the other broker groups.
fn settles(drift: &Drift, leftover: &Leftover) -> bool {
    let is_topic = leftover.kind == LimitedKind::Topic;
    let changed = match &drift.step {
        Step::Change(Change::DeleteTopic(topic)) if is_topic => Some(topic),
        Step::Change(Change::DeleteGroup(group)) if !is_topic => Some(group),
        Step::Alter(request) if is_topic => request.topic.as_ref().map(|spec| &spec.topic),
        Step::Alter(request) => request.group.as_ref().map(|spec| &spec.group),
        Step::Change(_) | Step::User { .. } => None,
    };
    changed == Some(&leftover.name)
}

fn print(drifts: &[Drift]) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    drifts
        .iter()
        .flat_map(Drift::lines)
        .try_for_each(|line| writeln!(out, "{}", escaped(&line)))?;
    out.flush()
}

/// Returns whether a new limit of an existing topic may delete unread messages.
async fn warn_of_expiry(session: &Session, drifts: &[Drift]) -> bool {
    let preview = Preview::of(session, drifts.iter().filter_map(Drift::new_limits).collect()).await;
    preview.warn("with the retention of the files", "apply with higher limits")
}

/// Lets the brokers authorize and validate the changes of topics and consumer groups. They cannot
/// check a lane whose base this run creates.
fn dry_runs(drifts: &[Drift]) -> Vec<(String, Step)> {
    let created = drifts.iter().filter(|drift| drift.action == Action::Create);
    let created: HashSet<_> =
        created.filter_map(|drift| Some(&drift.step.group()?.group)).collect();

    let dry_run = |drift: &Drift| {
        let Step::Alter(request) = &drift.step else { return None };
        if drift.step.lane().is_some_and(|lane| created.contains(&lane.base)) {
            return None;
        }
        let mut request = request.clone();
        request.dry_run = true;
        Some((drift.title(), Step::Alter(request)))
    };
    drifts.iter().filter_map(dry_run).collect()
}

/// Deletions follow the other changes, so that a failed run deletes nothing. The session's own user
/// comes last, because it may lose its rights.
fn stages(session: &Session, drifts: Vec<Drift>) -> Vec<Vec<(String, Step)>> {
    let own = session.operator.connector.user();
    let mut stages = vec![Vec::new(); 5];
    for drift in drifts {
        let stage = match &drift.step {
            Step::User { name, .. } if own == Some(name) => 4,
            _ if drift.action == Action::Delete => 3,
            step if step.needs_others() => 2,
            Step::Change(_) | Step::User { .. } => 1,
            Step::Alter(_) => 0,
        };
        stages[stage].push((drift.title(), drift.step));
    }
    stages
}
