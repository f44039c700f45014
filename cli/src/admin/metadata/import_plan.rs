//! Compares a file to import with the cluster. What exists is never changed.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use proto::{
    admin::{
        GroupConfig, GroupSpec, LimitedKind, TopicConfig, TopicHost, TopicInfo, TopicOptions,
        TopicSpec, change_request::Change,
    },
    lite::{AttributeMap, TopicAttributes},
    spec::{StoredGroup, differences, group_change, group_settings},
};

use super::{
    file::{ImportedTopic, Metadata},
    steps::{Step, run_all},
};
use crate::admin::{
    brokers::quotas,
    consumers::consumer_group,
    session::{
        Session,
        specs::{Specs, group_request, topic_request},
    },
    topics::{dedup, lookup, retention},
};

/// How an entry of the file compares with the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    New,
    Same,
    /// It exists with other settings, which are kept.
    Differs,
}

impl Status {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Same => "exists",
            Self::Differs => "differs",
        }
    }
}

#[derive(Default)]
pub(super) struct Plan {
    /// In the order of the file's topics and groups.
    pub(super) topics: Vec<Status>,
    pub(super) groups: Vec<Status>,
    /// The retention limits of the new topics, in words.
    pub(super) limits: Vec<String>,
    /// Each creates a topic, consumer group or quota with all its settings.
    steps: Vec<(String, Step)>,
}

/// Creates the topics, consumer groups and quotas that the cluster lacks.
pub(crate) async fn import(session: &Session, metadata: &Metadata) -> Result<()> {
    Plan::of(session, metadata).await?.apply(session).await
}

impl Plan {
    pub(super) async fn of(session: &Session, file: &Metadata) -> Result<Self> {
        let mut plan = Self::default();
        let specs = Specs::read(session).await?;
        let known = lookup::topics(session).await?;
        let known: BTreeMap<_, _> = known.iter().map(|info| (lookup::name(info), info)).collect();
        for wanted in &file.topics {
            let name = wanted.config.topic.as_str();
            match known.get(name).zip(specs.topics.get(name)) {
                Some((info, old)) => plan.topics.push(compare_topic(file, wanted, info, old)),
                None => plan.create_topic(file.topic_spec(wanted))?,
            }
        }
        let known = consumer_group::groups(session).await?;
        let known: BTreeMap<_, _> = known.iter().map(|options| (&options.group, options)).collect();
        for wanted in &file.groups {
            let old = known.get(&wanted.group).copied().zip(specs.groups.get(&wanted.group));
            plan.group(&file.group_spec(wanted), old);
        }
        if !file.quotas.is_empty() {
            let known = quotas::list(session).await?;
            for wanted in &file.quotas {
                if !known
                    .iter()
                    .any(|quota| (quota.kind, &quota.name) == (wanted.kind, &wanted.name))
                {
                    let step = Step::Change(Change::PutQuota(wanted.clone()));
                    plan.steps.push((format!("the quota of {}", wanted.name), step));
                }
            }
        }
        Ok(plan)
    }

    fn create_topic(&mut self, spec: TopicSpec) -> Result<()> {
        let name = format!("topic {}", spec.topic);
        if spec.retention_ms.or(spec.retention_bytes).is_some() {
            let limit =
                retention::describe(&spec.topic, spec.retention_ms(), spec.retention_bytes());
            self.limits.push(format!("{name}: {limit}"));
        }
        if spec.expires_unread() {
            self.limits.push(format!("{name}: unread messages expire too"));
        }
        if let seconds @ 1.. = TopicAttributes::parse(&spec.attributes)?.expiration_s {
            self.limits.push(format!("{name}: {}", retention::describe_lite(seconds)));
        }
        let mut request = topic_request(spec);
        request.create_only = true;
        self.steps.push((name, Step::Alter(request.into())));
        self.topics.push(Status::New);
        Ok(())
    }

    fn group(&mut self, wanted: &GroupSpec, old: Option<(&GroupConfig, &GroupSpec)>) {
        let defaults = StoredGroup::new(&wanted.group).spec();
        // One that a consumer created on use has no settings yet. It takes those of the file, unless
        // they would stop it.
        let is_unset = |(config, spec): &(&GroupConfig, &GroupSpec)| {
            config.version == 0
                && config.switch_version == 0
                && **spec == defaults
                && wanted.enabled()
        };
        let Some((_, old)) = old.filter(|old| !is_unset(old)) else {
            let request = group_request(group_change(None, wanted));
            self.steps
                .push((format!("consumer group {}", wanted.group), Step::Alter(request.into())));
            return self.groups.push(Status::New);
        };
        // RocketMQ's files have no request modes, and no file has the informational fields.
        let differs =
            differences(&group_settings(old), &group_settings(wanted)).iter().any(|change| {
                change.new.is_some()
                    || !(change.key == "informational" || change.key.starts_with("request_modes."))
            });
        self.groups.push(if differs { Status::Differs } else { Status::Same });
    }

    pub(super) async fn apply(self, session: &Session) -> Result<()> {
        let total = self.steps.len();
        let (later, first) = self.steps.into_iter().partition(|(_, step)| step.needs_others());
        let Err((done, error)) = run_all(session, "changes", vec![first, later]).await else {
            return Ok(());
        };
        Err(error).context(format!("at least {done} of {total} changes made (safe to repeat)"))
    }
}

fn compare_topic(
    file: &Metadata,
    wanted: &ImportedTopic,
    old: &TopicInfo,
    spec: &TopicSpec,
) -> Status {
    let ImportedTopic { config, retention_ms: ms, retention_bytes: bytes, placement, .. } = wanted;
    let counted = |old: &TopicConfig| TopicConfig { queues: config.queues, ..old.clone() };
    let is_same = old.config.as_ref().map(counted).as_ref() == Some(config)
        && old.placement.iter().filter(|share| share.queues > 0).count() == placement.len()
        && placement.iter().all(|share| old.placement.contains(share))
        && old.retention_ms == *ms
        && file
            .deduplication
            .get(&config.topic)
            .is_none_or(|settings| dedup::of_spec(spec).as_ref() == Some(settings))
        && spec.expires_unread() == wanted.expire_unread
        && (*bytes == 0 || old.retention_bytes == *bytes)
        && spec.attributes == file.attributes_of(LimitedKind::Topic, &config.topic);
    if is_same { Status::Same } else { Status::Differs }
}

impl Metadata {
    /// The change that creates a topic that was placed.
    pub(crate) fn topic_spec(&self, topic: &ImportedTopic) -> TopicSpec {
        let mut spec = TopicSpec {
            topic: topic.config.topic.clone(),
            accepts: topic.config.accepts.clone(),
            retention_ms: Some(topic.retention_ms).filter(|ms| *ms > 0),
            retention_bytes: Some(topic.retention_bytes).filter(|bytes| *bytes > 0),
            ..Default::default()
        };
        spec.attributes = self.attributes_of(LimitedKind::Topic, &spec.topic);
        if let Some(settings) = self.deduplication.get(&spec.topic) {
            spec.dedup_key = Some(settings.key.clone());
            spec.dedup_window_ms = Some(settings.window_ms);
            spec.dedup_max_keys = Some(settings.max_keys);
            spec.dedup_refuse_conflicts = settings.refuse_conflicts;
            spec.dedup_spread = Some(settings.spread);
        }
        for share in &topic.placement {
            let host = TopicHost {
                broker_name: share.broker_name.clone(),
                write_queues: Some(share.queues),
                permission: Some(topic.config.permission),
                options: topic
                    .expire_unread
                    .then(|| TopicOptions { expire_unread: Some(true), ..Default::default() }),
                ..Default::default()
            };
            spec.hosts.push(host);
        }
        spec
    }

    /// With every setting.
    fn group_spec(&self, config: &GroupConfig) -> GroupSpec {
        let mut group = StoredGroup { config: config.clone(), ..StoredGroup::new(&config.group) };
        group.options = self.group_options.get(&config.group).cloned().unwrap_or(group.options);
        group.attributes.values = self.attributes_of(LimitedKind::Group, &config.group);
        group.spec()
    }

    fn attributes_of(&self, kind: LimitedKind, name: &str) -> AttributeMap {
        self.attributes.get(&(kind, name.to_owned())).cloned().unwrap_or_default()
    }
}
