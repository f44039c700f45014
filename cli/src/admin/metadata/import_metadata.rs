//! importMetadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use proto::admin::{
    GroupConfig, GroupOptions, LimitedKind, ListQuotasRequest, PreviewRetentionRequest,
    PutGroupRequest, PutTopicRequest, Retention, SwitchGroup, TopicConfig, TopicInfo,
    change_request::Change,
};
use proto::lite::TopicAttributes;
use serde_json::{Value, json};

use super::file::{ImportedTopic, Metadata};
use crate::{
    admin::{
        consumers::{consumer_group, group_options},
        session::{Session, change},
        topics::{
            attributes, lite,
            retention::{self, Preview},
            topic,
        },
        ui::{confirmation::Confirmation, progress},
    },
    failure::Failure,
    output::{Report, Rows},
    text_file,
};

#[derive(Debug, Args)]
pub struct Import {
    /// The metadata.json, topic.json or subscriptionGroup.json. All of it is validated before anything
    /// is changed. Topics and consumer groups that exist keep their settings.
    file: PathBuf,
    /// Into this cluster; required if the NameServers know several.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Shows what would be created, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// How an entry of the file compares with the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    New,
    Same,
    /// It exists with other settings, which are kept.
    Differs,
}

impl Status {
    fn of(is_new: bool, is_same: bool) -> Self {
        match (is_new, is_same) {
            (true, _) => Self::New,
            (false, true) => Self::Same,
            (false, false) => Self::Differs,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Same => "exists",
            Self::Differs => "differs",
        }
    }
}

/// One request. Each sets only values that are unset, so repeating an interrupted import completes
/// it.
enum Step {
    Topic(PutTopicRequest),
    Group(GroupConfig),
    GroupOptions(GroupOptions),
    Change(Change),
    Attributes(proto::admin::Attributes),
}

#[derive(Default)]
struct Plan {
    /// In the order of the file's topics and groups.
    topics: Vec<Status>,
    groups: Vec<Status>,
    /// Each step with the name of its topic or group.
    steps: Vec<(String, Step)>,
    /// The retention limits that the steps set, in words.
    limits: Vec<String>,
    /// Those of them that concern existing topics.
    previews: BTreeMap<String, PreviewRetentionRequest>,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let text = text_file::read(&self.file).map_err(anyhow::Error::from);
        let file = text.and_then(|text| parse(&text));
        let mut file = file.with_context(|| format!("read {}", self.file.display()))?;
        let session = &session.within(self.cluster.as_deref()).await?;
        file.place(&broker_names(session).await?)?;
        let plan = Plan::of(session, &file).await?;
        let report = report(&file, &plan, self.dry_run);
        if plan.warn_of_expiry(session).await && !self.dry_run {
            self.confirmation.get_at_terminal("import the file")?;
        }
        if !self.dry_run {
            plan.apply(session).await?;
        }
        Ok(report)
    }
}

/// Creates the topics, groups and settings that the cluster lacks.
pub(crate) async fn import(session: &Session, metadata: &Metadata) -> Result<()> {
    let plan = Plan::of(session, metadata).await?;
    plan.warn_of_expiry(session).await;
    plan.apply(session).await
}

fn parse(text: &str) -> Result<Metadata> {
    ensure!(!text.trim().is_empty(), "the file is empty");
    ensure!(!text.contains('\0'), "the file has a NUL byte; save it as UTF-8");
    let file: Value = serde_json::from_str(text)?;
    match file.get("topics").or(file.get("groups")) {
        Some(_) => Metadata::of_raftmq(text),
        None => Metadata::of_rocketmq(text),
    }
}

/// The broker groups of the one cluster to import into; never empty.
async fn broker_names(session: &Session) -> Result<Vec<String>> {
    let groups = session.broker_groups().await?;
    ensure!(!groups.is_empty(), Failure::NotDone("no broker has registered yet".into()));
    let clusters: BTreeSet<&str> = groups.iter().map(|group| group.cluster.as_str()).collect();
    if clusters.len() > 1 {
        let names = Vec::from_iter(clusters).join(", ");
        bail!(Failure::Rejected(format!("there are clusters {names}; choose one with -c")));
    }
    Ok(groups.into_iter().map(|group| group.broker_name).collect())
}

impl Plan {
    async fn of(session: &Session, file: &Metadata) -> Result<Self> {
        let mut plan = Self::default();
        let known = topic::topics(session).await?;
        let topics: BTreeMap<_, _> = known.iter().map(|it| (topic::name(it), it)).collect();
        for wanted in &file.topics {
            plan.topic(wanted, topics.get(wanted.config.topic.as_str()).copied());
        }
        let known = consumer_group::groups(session).await?;
        let known: BTreeMap<_, _> = known.iter().map(|it| (&it.group, it)).collect();
        // They come first: a group that has settings is not changed by a repeated import.
        for wanted in &file.group_options {
            if known.get(&wanted.group).is_none_or(|old| old.version == 0) {
                let name = format!("the options of {}", wanted.group);
                plan.steps.push((name, Step::GroupOptions(wanted.clone())));
            }
        }
        for wanted in &file.groups {
            plan.group(wanted, known.get(&wanted.group).copied());
        }
        for wanted in &file.attributes {
            if lite::attributes(session, wanted.kind(), &wanted.name).await?.is_empty() {
                let name = format!("the attributes of {}", wanted.name);
                plan.steps.push((name, Step::Attributes(wanted.clone())));
                if wanted.kind() == LimitedKind::Topic
                    && let seconds @ 1.. = TopicAttributes::parse(&wanted.values)?.expiration_s
                {
                    let limit = retention::describe_lite(seconds);
                    plan.limits.push(format!("topic {}: {limit}", wanted.name));
                    if topics.contains_key(wanted.name.as_str()) {
                        plan.preview(&wanted.name).lite_expiration_s = Some(seconds);
                    }
                }
            }
        }
        if !file.quotas.is_empty() {
            let list = ListQuotasRequest {};
            let known =
                session.call(list, |mut c, r| async move { c.list_quotas(r).await }).await?;
            Failure::of(known.error)?;
            for wanted in &file.quotas {
                if !known.quotas.iter().any(|it| (it.kind, &it.name) == (wanted.kind, &wanted.name))
                {
                    let step = Step::Change(Change::PutQuota(wanted.clone()));
                    plan.steps.push((format!("the quota of {}", wanted.name), step));
                }
            }
        }
        Ok(plan)
    }

    fn topic(&mut self, wanted: &ImportedTopic, old: Option<&TopicInfo>) {
        let ImportedTopic { config, retention_ms: ms, retention_bytes: bytes, placement } = wanted;
        let name = format!("topic {}", config.topic);
        if old.is_none() {
            let mut by_count = BTreeMap::<u32, Vec<String>>::new();
            for share in placement {
                by_count.entry(share.queues).or_default().push(share.broker_name.clone());
            }
            for (queues, broker_names) in by_count {
                let config = Some(TopicConfig { queues, ..config.clone() });
                let request =
                    PutTopicRequest { config, broker_names, ..PutTopicRequest::default() };
                self.steps.push((name.clone(), Step::Topic(request)));
            }
        }
        let sets_retention =
            (*ms > 0 || *bytes > 0) && old.is_none_or(|old| old.retention_version == 0);
        if sets_retention {
            self.limits.push(format!("{name}: {}", retention::describe(*ms, *bytes)));
            if old.is_some() {
                let preview = self.preview(&config.topic);
                (preview.ms, preview.bytes) = (Some(*ms), Some(*bytes));
            }
            let retention =
                Retention { topic: config.topic.clone(), ms: *ms, bytes: *bytes, version: 0 };
            self.steps.push((name, Step::Change(Change::PutRetention(retention))));
        }
        let is_same = old.is_some_and(|old| {
            let counted = |old: &TopicConfig| TopicConfig { queues: config.queues, ..old.clone() };
            old.config.as_ref().map(counted).as_ref() == Some(config)
                && old.placement.iter().filter(|share| share.queues > 0).count() == placement.len()
                && placement.iter().all(|share| old.placement.contains(share))
                && (sets_retention
                    || old.retention_ms == *ms && (*bytes == 0 || old.retention_bytes == *bytes))
        });
        self.topics.push(Status::of(old.is_none(), is_same));
    }

    fn group(&mut self, wanted: &GroupConfig, old: Option<&GroupConfig>) {
        let name = format!("consumer group {}", wanted.group);
        // A group that a consumer created implicitly has no settings yet.
        let is_new = old.is_none_or(|old| old.version == 0);
        if is_new {
            self.steps.push((name.clone(), Step::Group(wanted.clone())));
        }
        let disables = wanted.disabled && old.is_none_or(|old| old.switch_version == 0);
        if disables {
            let switch = SwitchGroup { group: wanted.group.clone(), enabled: false, version: 0 };
            self.steps.push((name, Step::Change(Change::SwitchGroup(switch))));
        }
        let is_same = old.is_some_and(|old| {
            let disabled = old.disabled || disables;
            *wanted == GroupConfig { version: 0, switch_version: 0, disabled, ..old.clone() }
        });
        self.groups.push(Status::of(is_new, is_same));
    }

    fn preview(&mut self, topic: &str) -> &mut PreviewRetentionRequest {
        let request = self.previews.entry(topic.to_owned()).or_default();
        topic.clone_into(&mut request.topic);
        request
    }

    /// Returns whether unread messages may expire.
    async fn warn_of_expiry(&self, session: &Session) -> bool {
        let preview = Preview::of(session, self.previews.values().cloned().collect()).await;
        preview.warn("with the imported retention", "updateTopic with higher limits")
    }

    async fn apply(self, session: &Session) -> Result<()> {
        let total = self.steps.len();
        let bar = progress::bar("changes", u64::try_from(total)?);
        for (done, (name, step)) in self.steps.into_iter().enumerate() {
            step.apply(session).await.with_context(|| {
                format!("{done} of {total} changes made (safe to repeat); {name}")
            })?;
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(())
    }
}

impl Step {
    async fn apply(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Topic(request) => {
                let put = session.call(request, |mut c, r| async move { c.put_topic(r).await });
                Failure::of(put.await?.error)
            }
            Self::Group(config) => {
                let request = PutGroupRequest { config: Some(config) };
                let put = session.call(request, |mut c, r| async move { c.put_group(r).await });
                Failure::of(put.await?.error)
            }
            Self::GroupOptions(options) => group_options::put(session, options).await,
            Self::Attributes(attributes) => lite::put(session, Some(attributes)).await,
            Self::Change(setting) => change::change(session, setting).await,
        }
    }
}

fn report(file: &Metadata, plan: &Plan, dry_run: bool) -> Report {
    let mut topic_rows = Rows::new(["topic", "message type", "permission", "queues", "status"]);
    let mut topics = Vec::new();
    for (ImportedTopic { config, retention_ms, placement, .. }, status) in
        file.topics.iter().zip(&plan.topics)
    {
        let kind = attributes::describe(&config.accepts);
        let permission = topic::permission_name(config.permission);
        topics.push(json!({
            "name": config.topic,
            "message_type": kind,
            "permission": permission,
            "queues_per_broker": config.queues,
            "retention_ms": retention_ms,
            "status": status.name(),
        }));
        let counts = placement.iter().map(|share| share.queues.to_string());
        let queues = match placement.iter().all(|share| share.queues == config.queues) {
            true => format!("{} x {}", placement.len(), config.queues),
            false => counts.collect::<Vec<_>>().join(" + "),
        };
        topic_rows.push([config.topic.clone(), kind, permission, queues, status.name().into()]);
    }
    let mut group_rows = Rows::new(["consumer group", "enabled", "orderly", "retries", "status"]);
    let mut groups = Vec::new();
    for (config, status) in file.groups.iter().zip(&plan.groups) {
        let mut json = consumer_group::settings_json(config);
        json["status"] = status.name().into();
        groups.push(json);
        group_rows.push([
            config.group.clone(),
            (!config.disabled).to_string(),
            config.fifo.to_string(),
            (config.max_attempts - 1).to_string(),
            status.name().into(),
        ]);
    }
    let mut report = Report::new(json!({
        "dry_run": dry_run,
        "topics": topics,
        "groups": groups,
        "system": file.system,
        "not_imported": file.not_imported,
    }));
    report = report.rows(topic_rows).line("").rows(group_rows);
    report = plan.limits.iter().fold(report, Report::line);
    for note in &file.not_imported {
        report = report.line(format!("not imported: {note}"));
    }
    if !file.system.is_empty() {
        report = report.line(format!("system topics and groups skipped: {}", file.system.len()));
    }
    let count = |all: &[Status], status| all.iter().filter(|it| **it == status).count();
    let differing = count(&plan.topics, Status::Differs) + count(&plan.groups, Status::Differs);
    if differing > 0 {
        report = report.line(format!(
            "warning: {differing} exist with other settings and keep them; see updateTopic and \
             updateSubGroup"
        ));
    }
    let (topics, groups) = (count(&plan.topics, Status::New), count(&plan.groups, Status::New));
    let new = format!("{topics} topics and {groups} consumer groups");
    report.line(match dry_run {
        true => format!("dry run: {new} would be created; nothing was changed"),
        false => format!("{new} created"),
    })
}
