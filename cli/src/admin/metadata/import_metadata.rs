//! importMetadata.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::Value;

use super::{
    file::{ImportedTopic, Metadata},
    import_plan::{Plan, Status},
};
use crate::{
    admin::{
        consumers::consumer_group::GroupSettings,
        session::{Session, specs::one_cluster},
        topics::{attributes, lookup},
    },
    output::{Report, Rows},
    text_file,
};

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The metadata.json, topic.json or subscriptionGroup.json. All of it is validated before anything
    /// is changed. Topics and consumer groups that exist keep their settings.
    file: PathBuf,
    /// Into this cluster; required if the NameServers know several.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Shows what would be created, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    /// Accepted for scripts. The import asks nothing, since it only creates.
    #[arg(short = 'y', long = "yes")]
    _yes: bool,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let text = text_file::read(&self.file).map_err(anyhow::Error::from);
        let file = text.and_then(|text| parse(&text));
        let mut file = file.with_context(|| format!("read {}", self.file.display()))?;
        let session = &session.within(self.cluster.as_deref()).await?;
        file.place(&one_cluster(session).await?)?;
        let plan = Plan::of(session, &file).await?;
        let report = report(&file, &plan, self.dry_run);
        if !self.dry_run {
            plan.apply(session).await?;
        }
        Ok(report)
    }
}

/// `serde_json` refuses deep nesting without saying what its limit is.
fn name_depth_limit(error: serde_json::Error) -> anyhow::Error {
    const MAX_DEPTH: usize = 127;

    if error.to_string().starts_with("recursion limit exceeded") {
        anyhow!("line {}: nested too deeply; the limit is {MAX_DEPTH} levels", error.line())
    } else {
        error.into()
    }
}

fn parse(text: &str) -> Result<Metadata> {
    ensure!(!text.trim().is_empty(), "the file is empty");
    ensure!(!text.contains('\0'), "the file has a NUL byte; save it as UTF-8");
    if let Some(index) = text.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER)) {
        bail!("line {}: not UTF-8; save the file as UTF-8", index + 1);
    }

    let file: Value = serde_json::from_str(text).map_err(name_depth_limit)?;
    match file.get("topics").or(file.get("groups")) {
        Some(_) => Metadata::of_raftmq(text),
        None => Metadata::of_rocketmq(text),
    }
}

#[derive(Serialize)]
struct Imported<'a> {
    dry_run: bool,
    topics: Vec<TopicOutcome<'a>>,
    groups: Vec<GroupOutcome>,
    system: &'a [String],
    not_imported: &'a [String],
}

#[derive(Serialize)]
struct TopicOutcome<'a> {
    name: &'a str,
    message_type: String,
    permission: String,
    queues_per_broker: u32,
    retention_ms: u64,
    status: &'a str,
}

#[derive(Serialize)]
struct GroupOutcome {
    #[serde(flatten)]
    settings: GroupSettings,
    status: &'static str,
}

fn report(file: &Metadata, plan: &Plan, dry_run: bool) -> Report {
    let mut topic_rows = Rows::new(["topic", "message type", "permission", "queues", "status"]);
    let mut topics = Vec::new();
    for (ImportedTopic { config, retention_ms, placement, .. }, status) in
        file.topics.iter().zip(&plan.topics)
    {
        let kind = attributes::describe(&config.accepts);
        let permission = lookup::permission_name(config.permission);
        topics.push(TopicOutcome {
            name: &config.topic,
            message_type: kind.clone(),
            permission: permission.clone(),
            queues_per_broker: config.queues,
            retention_ms: *retention_ms,
            status: status.name(),
        });
        let counts = placement.iter().map(|share| share.queues.to_string());
        let is_even = placement.iter().all(|share| share.queues == config.queues);
        let queues = if is_even {
            format!("{} x {}", placement.len(), config.queues)
        } else {
            counts.collect::<Vec<_>>().join(" + ")
        };
        topic_rows.push([config.topic.clone(), kind, permission, queues, status.name().into()]);
    }
    let mut group_rows = Rows::new(["consumer group", "enabled", "orderly", "retries", "status"]);
    let mut groups = Vec::new();
    for (config, status) in file.groups.iter().zip(&plan.groups) {
        let settings = GroupSettings::of(config);
        groups.push(GroupOutcome { settings, status: status.name() });
        group_rows.push([
            config.group.clone(),
            (!config.disabled).to_string(),
            config.fifo.to_string(),
            (config.max_attempts - 1).to_string(),
            status.name().into(),
        ]);
    }

    let Metadata { system, not_imported, .. } = file;
    let output = Imported { dry_run, topics, groups, system, not_imported };
    let mut report = Report::new(output).rows(topic_rows).line("").rows(group_rows);
    report = plan.limits.iter().fold(report, Report::line);
    for note in not_imported {
        report = report.line(format!("not imported: {note}"));
    }
    if !system.is_empty() {
        report = report.line(format!("system topics and groups skipped: {}", system.len()));
    }
    let count = |all: &[Status], status| all.iter().filter(|other| **other == status).count();
    let differing = count(&plan.topics, Status::Differs) + count(&plan.groups, Status::Differs);
    if differing > 0 {
        report = report.line(format!(
            "warning: {differing} exist with other settings and keep them; see updateTopic, \
             updateSubGroup and apply"
        ));
    }
    let topics = count(&plan.topics, Status::New);
    let groups = count(&plan.groups, Status::New);
    let new = format!("{topics} topics and {groups} consumer groups");
    report.line(if dry_run {
        format!("dry run: {new} would be created; nothing was changed")
    } else {
        format!("{new} created")
    })
}
