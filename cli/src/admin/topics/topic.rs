//! updateTopic, updateTopicPerm, topicList, topicStatus.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    Topic,
    admin::{
        Deduplication, LimitedKind, PreviewRetentionRequest, QueueConfig, Retention, TopicHost,
        TopicInfo, TopicSpec,
    },
    lite::TopicAttributes,
    spec::{attribute_changes, changed_attributes, validate_topic},
    units::parse_size,
    v2::{MessageType, Permission},
};
use serde::Serialize;

use super::{
    attributes,
    dedup::{self, DedupFlags, DedupSettings},
    dry_run,
    holds::{self, Holds},
    lite, local_time,
    lookup::{describe, describe_partly, find, has_type, name, permission_name, topics},
    queue_counts::{self, Counts},
    retention::{self, Preview},
    unread,
};
use crate::{
    admin::{
        session::{
            Session,
            leftovers::{self, Leftover},
            resolve, specs,
        },
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Update {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// On all brokers of this cluster.
    #[arg(short = 'c', long = "clusterName", conflicts_with = "broker")]
    cluster: Option<String>,
    /// Only on these brokers, comma-separated: names, or the address of one of a broker's replicas.
    #[arg(short = 'b', long = "brokerAddr")]
    broker: Option<String>,
    /// Queues that consumers read on each broker; the others keep their messages. Without -w it
    /// also sets the write count, if the two were equal [default for a new topic: 8].
    #[arg(short = 'r', long = "readQueueNums")]
    read_queues: Option<u32>,
    /// Queues that producers send to on each broker; 0 closes the topic on the named brokers.
    /// Without -r, surplus queues stay readable.
    #[arg(short = 'w', long = "writeQueueNums")]
    write_queues: Option<u32>,
    /// Allows a read count that hides unread messages from consumers, or that is below the write
    /// count.
    #[arg(long = "hideUnread", alias = "hide-unread")]
    hide_unread: bool,
    /// 2: write, 4: read, 6: both; with -b on those brokers only [default for a new topic: 6].
    #[arg(short = 'p', long = "perm")]
    permission: Option<u8>,
    /// Comma-separated: +message.type=NORMAL|FIFO|DELAY|TRANSACTION|PRIORITY|LITE|MIXED [default for
    /// a new topic: NORMAL], +reserve.time=HOURS (the retention time), and for a LITE topic
    /// +lite.topic.expiration=MINUTES and +lite.topic.quota=N. -NAME removes an attribute.
    #[arg(short = 'a', long = "attributes", allow_hyphen_values = true)]
    attributes: Option<String>,
    /// true: a new topic is a FIFO topic, unless -a gives its type. A topic of another type is marked
    /// as ordered, so that deduplication leaves classic sends in their queues.
    #[arg(short = 'o', long = "order", num_args = 0..=1, default_missing_value = "true", value_parser = clap::builder::BoolishValueParser::new())]
    ordered: Option<bool>,
    /// How long consumed messages are kept: milliseconds, a duration such as 72h, or `forever`; 0 uses the brokers'
    /// setting [default for a new topic: 0].
    #[arg(long = "retentionMs", value_parser = retention::parse_time)]
    retention_ms: Option<u64>,
    /// Size limit on each broker, such as 10GiB. At it, consumed messages are deleted early, and then
    /// sends are refused. 0 is unlimited [default for a new topic: 0].
    #[arg(long = "retentionBytes", value_parser = parse_size::<u64>)]
    retention_bytes: Option<u64>,
    /// true: the retention time, a size limit and a full disk also delete messages that consumer
    /// groups have not consumed. false: those stay, and sends are refused when space runs out
    /// [default for a new topic: false].
    #[arg(long = "expireUnread", alias = "expire-unread", action = clap::ArgAction::Set)]
    expire_unread: Option<bool>,
    /// With tiered storage: how long messages stay on the replicas, such as 1h. `forever` keeps the
    /// topic local, and 0 uses the brokers' tier.local_time [default for a new topic: 0].
    #[arg(long = "localTime", value_name = "TIME", value_parser = local_time::parse)]
    local_time_ms: Option<u64>,
    /// true: the brokers record each send, delivery and acknowledgement, for queryMsgTraceById
    /// [default for a new topic: false].
    #[arg(long = "trace", num_args = 0..=1, default_missing_value = "true", value_parser = clap::builder::BoolishValueParser::new())]
    trace: Option<bool>,
    #[command(flatten)]
    dedup: DedupFlags,
    /// Shows what would change, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Updated<'a> {
    topic: &'a Overview,
    #[serde(flatten)]
    hosts: HostSettings<'a>,
    /// A dry run has no such key.
    #[serde(skip_serializing_if = "Option::is_none")]
    done: Option<&'a str>,
}

impl Update {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.only_cluster(session).await?.as_deref()).await?;
        let old = find(session, &self.topic).await?;
        if old.is_some() {
            check_unambiguous(session, &self.topic).await?;
        }
        let mut change = self.change(old.is_none())?;
        validate_topic(&change)?;
        // Without any setting, the route is written again, which repairs a broker that lacks it.
        let has_others = change.retention_ms.or(change.retention_bytes).is_some()
            || !change.attributes.is_empty();
        let order = self.order_mark(old.as_ref(), &change);
        if old.is_none() || self.names_route() || order.is_some() || !has_others {
            change.hosts = self.hosts(session, old.as_ref(), order).await?;
        }
        let mut request = specs::topic_request(change.clone());
        request.hide_unread = self.hide_unread;
        if old.is_some() && !self.dry_run && self.confirmation.is_interactive() {
            specs::preview(session, request.clone()).await?;
            if specs::has_warned() {
                self.confirmation.get("change the topic all the same")?;
            }
        }
        let names_dedup = change.names_deduplication();
        let mut limits = self.confirm_limits(session, old.as_ref(), &change).await?;
        let names_limits = !limits.is_empty() || self.expire_unread.is_some();

        request.dry_run = self.dry_run;
        let altered = specs::alter(session, request).await?;

        let topic = altered.topic_info.unwrap_or_default();
        let deduplication = altered.topic.as_ref().and_then(dedup::of_spec);
        let queues = queue_counts::of_spec(altered.topic);
        if names_limits {
            limits.push(unread::describe_topic(&self.topic, &queues, topic.retention_bytes));
        }
        if self.expire_unread == Some(true) {
            limits.push(unread::AFTER_GRACE.to_owned());
        }
        limits.extend(self.local_time_ms.map(local_time::describe));
        limits.extend(self.trace.map(describe_tracing));
        limits.extend(names_dedup.then(|| dedup::describe(deduplication.as_ref())));
        limits.extend(deduplication.as_ref().filter(|_| names_dedup).and_then(dedup::advice));

        let topic = Overview::of(&topic);
        let done = if altered.created { "created" } else { "updated" };
        let hosts = HostSettings::of(&queues, deduplication.as_ref());
        let json = Updated { topic: &topic, hosts, done: (!self.dry_run).then_some(done) };
        let report = if self.dry_run {
            dry_run::update(json, &limits, &self.topic, altered.created, &altered.differences)
        } else {
            Report::new(json).line(format!("topic {} {done}", self.topic))
        };

        let report = limits.into_iter().fold(report, Report::line);
        let held = match self.read_queues.and(old) {
            Some(_) => describe(session, &self.topic).await?.queues,
            None => Vec::new(),
        };
        Ok(queue_counts::shown(report.rows(table(&[topic])), &queues, &held))
    }

    /// Asks before new limits delete unread messages that no consumer group waits for. Returns the
    /// limits in words, and in a dry run their effect too.
    async fn confirm_limits(
        &self,
        session: &Session,
        old: Option<&TopicInfo>,
        change: &TopicSpec,
    ) -> Result<Vec<String>> {
        let mut request = PreviewRetentionRequest::default();
        let mut limits = Vec::new();
        if change.retention_ms.or(change.retention_bytes).is_some() {
            let before = retention_of(old);
            let ms = change.retention_ms.unwrap_or(before.ms);
            limits.push(retention::describe(
                &change.topic,
                ms,
                change.retention_bytes.unwrap_or(before.bytes),
            ));
            request.ms = Some(ms);
            request.bytes = change.retention_bytes;
        }
        let mut lite_expiration_s = None;
        if !change.attributes.is_empty() {
            let before = lite::attributes(session, LimitedKind::Topic, &change.topic).await?;
            let after = TopicAttributes::parse(&changed_attributes(&before, &change.attributes))?;
            lite_expiration_s = Some(after.expiration_s);
        }
        limits.extend(lite_expiration_s.map(retention::describe_lite));
        if old.is_some() && !limits.is_empty() {
            request.topic = self.topic.to_string();
            request.lite_expiration_s = lite_expiration_s;
            let preview = Preview::of(session, vec![request]).await;
            if self.dry_run {
                limits.extend(preview.forecast());
                return Ok(limits);
            }

            let mut undo = preview.undo(session, retention_of(old)).await;
            if lite_expiration_s.is_some() {
                undo += " -a -lite.topic.expiration";
            }
            preview.confirm(&limits.join("; "), &undo, &self.confirmation)?;
        }
        Ok(limits)
    }

    /// The cluster that `-c` names, or that all brokers of `-b` belong to.
    async fn only_cluster(&self, session: &Session) -> Result<Option<String>> {
        let Some(brokers) = &self.broker else { return Ok(self.cluster.clone()) };
        resolve::common_cluster(session, brokers).await
    }

    /// The change, without its hosts.
    fn change(&self, is_new: bool) -> Result<TopicSpec> {
        let given = attributes::parse(self.attributes.as_deref().unwrap_or(""))?;
        if self.retention_ms.is_some() && given.retention_ms.is_some() {
            bail!("--retentionMs and reserve.time are two names of one setting; give one");
        }
        let ordered = (is_new && self.ordered == Some(true)).then(|| vec![MessageType::Fifo]);
        let mut change = TopicSpec {
            topic: self.topic.to_string(),
            accepts: given.types.or(ordered).into_iter().flatten().map(Into::into).collect(),
            retention_ms: self.retention_ms.or(given.retention_ms),
            retention_bytes: self.retention_bytes,
            attributes: attribute_changes(&given.lite)?,
            ..Default::default()
        };
        self.dedup.add_to(&mut change);
        Ok(change)
    }

    /// The value of `-o`, unless the topic's type says it already.
    fn order_mark(&self, old: Option<&TopicInfo>, change: &TopicSpec) -> Option<bool> {
        let old_types = old.and_then(|topic| topic.config.as_ref()).map(|config| &config.accepts);
        let types = Some(&change.accepts).filter(|types| !types.is_empty()).or(old_types);
        let is_fifo = types.is_some_and(|types| *types == [i32::from(MessageType::Fifo)]);
        self.ordered.filter(|is_ordered| if *is_ordered { !is_fifo } else { old.is_some() })
    }

    /// Whether a flag chooses brokers, or changes their settings.
    fn names_route(&self) -> bool {
        self.cluster.is_some()
            || self.broker.is_some()
            || self.read_queues.or(self.write_queues).is_some()
            || self.permission.is_some()
            || self.local_time_ms.is_some()
            || self.trace.is_some()
            || self.expire_unread.is_some()
    }

    /// The change on each broker group, without its name.
    fn host(&self) -> Result<TopicHost> {
        let closes = self.write_queues == Some(0);
        if closes && self.broker.is_none() {
            bail!("-w 0 closes the topic on some brokers: name them by -b");
        }
        if !closes && self.write_queues.or(self.read_queues) == Some(0) {
            bail!("a topic has at least one queue");
        }
        let mut host = TopicHost {
            read_queues: self.read_queues,
            write_queues: self.write_queues,
            permission: self.permission.map(permission).transpose()?.map(Into::into),
            options: self.local_time_ms.map(local_time::options),
            ..Default::default()
        };
        if self.trace.is_some() {
            host.options.get_or_insert_default().trace = self.trace;
        }
        if self.expire_unread.is_some() {
            host.options.get_or_insert_default().expire_unread = self.expire_unread;
        }
        Ok(host)
    }

    async fn hosts(
        &self,
        session: &Session,
        old: Option<&TopicInfo>,
        order: Option<bool>,
    ) -> Result<Vec<TopicHost>> {
        let mut host = self.host()?;
        if order.is_some() {
            host.options.get_or_insert_default().order = order;
        }
        let mut names = self.broker_names(session, old).await?;
        names.extend(names.is_empty().then(String::new));
        let on = |name| {
            let mut host = host.clone();
            host.broker_name = name;
            host
        };
        Ok(names.into_iter().map(on).collect())
    }

    async fn broker_names(
        &self,
        session: &Session,
        old: Option<&TopicInfo>,
    ) -> Result<Vec<String>> {
        if let Some(cluster) = &self.cluster {
            return session.brokers_of(cluster).await;
        }
        if let Some(brokers) = &self.broker {
            return resolve::broker_names(session, brokers).await;
        }
        // An existing topic keeps its brokers. For a new one the list is empty, which means all.
        let brokers = old.map(|topic| topic.placement.as_slice()).unwrap_or_default();
        let mut names: Vec<String> =
            brokers.iter().map(|placement| placement.broker_name.clone()).collect();
        if let Some(cluster) = &session.scope.cluster {
            let own = session.brokers_of(cluster).await?;
            names.retain(|name| own.contains(name));
        }
        Ok(names)
    }
}

#[derive(Debug, Args)]
pub(crate) struct UpdatePermission {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// 2: write, 4: read, 6: both.
    #[arg(short = 'p', long = "perm")]
    permission: u8,
    /// Only on these brokers, comma-separated: names, or the address of one of a broker's replicas.
    #[arg(short = 'b', long = "brokerAddr")]
    broker: Option<String>,
}

impl UpdatePermission {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Some(old) = find(session, &self.topic).await? else {
            bail!(Failure::Rejected(format!("topic {} does not exist", self.topic)));
        };
        if let Some(brokers) = &self.broker {
            for name in resolve::broker_names(session, brokers).await? {
                if old.placement.iter().all(|placement| placement.broker_name != name) {
                    bail!(Failure::Rejected(format!("{name} does not host {}", self.topic)));
                }
            }
        }
        let update = Update {
            topic: self.topic,
            cluster: None,
            broker: self.broker,
            read_queues: None,
            write_queues: None,
            hide_unread: false,
            permission: Some(self.permission),
            attributes: None,
            ordered: None,
            retention_ms: None,
            retention_bytes: None,
            expire_unread: None,
            local_time_ms: None,
            trace: None,
            dedup: DedupFlags::default(),
            dry_run: false,
            confirmation: Confirmation::default(),
        };
        update.run(session).await
    }
}

fn describe_tracing(is_traced: bool) -> String {
    let line = if is_traced { "messages are traced" } else { "messages are not traced" };
    line.to_owned()
}

fn retention_of(topic: Option<&TopicInfo>) -> Retention {
    topic.map_or_else(Retention::default, |topic| Retention {
        topic: name(topic).to_owned(),
        ms: topic.retention_ms,
        bytes: topic.retention_bytes,
        version: topic.retention_version,
    })
}

fn permission(number: u8) -> Result<Permission> {
    match number {
        2 => Ok(Permission::Write),
        4 => Ok(Permission::Read),
        6 => Ok(Permission::ReadWrite),
        other => bail!("-p {other} is not a permission; 2 is write, 4 is read, 6 is both"),
    }
}

#[derive(Serialize)]
struct TopicList<'a> {
    topics: &'a [Overview],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    leftovers: &'a [Leftover],
}

/// All topics, by name.
pub(crate) async fn overviews(session: &Session) -> Result<Vec<Overview>> {
    let mut topics: Vec<_> = topics(session).await?.iter().map(Overview::of).collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

pub(crate) async fn list(session: &Session) -> Result<Report> {
    let topics = overviews(session).await?;

    // A topic with one broker group is deleted as a whole or not at all.
    let mut leftovers = Vec::new();
    if topics.iter().any(|topic| topic.placement.len() > 1) {
        leftovers.extend(leftovers::lagging(session, false).await?.iter().filter_map(Leftover::of));
    }

    let report = Report::new(TopicList { topics: &topics, leftovers: &leftovers });
    Ok(leftovers.iter().map(Leftover::line).fold(report.rows(table(&topics)), Report::line))
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
}

#[derive(Serialize)]
struct TopicStatus<'a> {
    topic: Option<Overview>,
    queues: Vec<Queue<'a>>,
    #[serde(flatten)]
    hosts: Option<HostSettings<'a>>,
    /// Only a LITE topic has this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<&'a BTreeMap<String, String>>,
    #[serde(flatten)]
    holds: &'a Holds,
}

#[derive(Serialize)]
struct Queue<'a> {
    broker: &'a str,
    queue: u32,
    min_offset: u64,
    max_offset: u64,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let response = describe_partly(session, &self.topic).await?;
        Failure::of(response.error.clone().filter(|_| response.queues.is_empty()))?;

        let mut queues = response.queues;
        queues.sort_by(|a, b| (&a.broker_name, a.queue_id).cmp(&(&b.broker_name, b.queue_id)));
        let mut rows = Rows::new(["broker", "queue", "min offset", "max offset", "messages"]);
        let mut listed = Vec::new();
        for queue in &queues {
            let messages = queue.max_offset.saturating_sub(queue.min_offset);
            rows.push([
                queue.broker_name.clone(),
                queue.queue_id.to_string(),
                queue.min_offset.to_string(),
                queue.max_offset.to_string(),
                messages.to_string(),
            ]);
            listed.push(Queue {
                broker: &queue.broker_name,
                queue: queue.queue_id,
                min_offset: queue.min_offset,
                max_offset: queue.max_offset,
            });
        }

        // The settings are left out if a broker group has not responded.
        let name = self.topic.as_str();
        let topic = response.topic.as_ref();
        let is_complete = response.error.is_none();
        let is_lite = is_complete && topic.is_some_and(|topic| has_type(topic, MessageType::Lite));
        let counts =
            if is_complete { queue_counts::list(session, name).await? } else { Vec::new() };
        let dedup = counts.iter().find_map(|config| config.keys.as_ref()?.deduplication.as_ref());
        let dedup = dedup.filter(|_| !is_lite);
        let mut attributes = None;
        if is_lite {
            attributes = Some(lite::shown(session, LimitedKind::Topic, name).await);
        }
        let holds = holds::list(session, &self.topic).await;

        let json = TopicStatus {
            topic: topic.map(Overview::of),
            queues: listed,
            hosts: is_complete.then(|| HostSettings::of(&counts, dedup)),
            attributes: attributes.as_ref(),
            holds: &holds,
        };
        let kept = retention_of(topic);
        let mut lines = vec![retention::describe(name, kept.ms, kept.bytes)];
        lines.extend(is_complete.then(|| unread::describe_topic(&self.topic, &counts, kept.bytes)));
        lines.extend(dedup.map(|settings| dedup::describe(Some(settings))));

        let report = lines.into_iter().fold(Report::new(json), Report::line);
        let report = match attributes {
            Some(attributes) => report.line(format!(
                "its messages are in lite topics (see listLiteTopics); attributes: {}",
                serde_json::to_string(&attributes)?
            )),
            None => queue_counts::shown(report.rows(rows), &counts, &queues),
        };
        Ok(holds.lines.into_iter().fold(report, Report::line).beside(response.error))
    }
}

/// Rejects a name that refers to separate topics in several clusters: a change to all of them would
/// copy one topic's type and permission to the others.
async fn check_unambiguous(session: &Session, topic: &Topic) -> Result<()> {
    let clusters = resolve::cluster_names(session).await?;
    if clusters.len() < 2 {
        return Ok(());
    }
    let mut hosts = Vec::new();
    let mut versions = Vec::new();
    for cluster in clusters {
        let scoped = session.within(Some(cluster.as_str())).await?;
        if let Ok(Some(found)) = find(&scoped, topic).await {
            hosts.push(cluster);
            versions.push(found.version);
        }
    }
    // A topic that was created across clusters has the same version in all of them.
    if versions.windows(2).any(|pair| pair[0] != pair[1]) {
        bail!(Failure::Rejected(format!(
            "topic {topic} exists separately in clusters {}; choose one with -c",
            hosts.join(", ")
        )));
    }
    Ok(())
}

#[derive(Serialize)]
pub(crate) struct Overview {
    pub(crate) name: String,
    message_type: String,
    permission: String,
    queues_per_broker: u32,
    placement: Vec<Placement>,
    version: u64,
    retention_ms: u64,
    retention_bytes: u64,
}

#[derive(Serialize)]
struct Placement {
    broker: String,
    queues: u32,
}

impl Overview {
    fn of(topic: &TopicInfo) -> Self {
        let config = topic.config.clone().unwrap_or_default();
        let placement = topic
            .placement
            .iter()
            .map(|host| Placement { broker: host.broker_name.clone(), queues: host.queues });
        Self {
            name: config.topic,
            message_type: attributes::describe(&config.accepts),
            permission: permission_name(config.permission),
            queues_per_broker: config.queues,
            placement: placement.collect(),
            version: topic.version,
            retention_ms: topic.retention_ms,
            retention_bytes: topic.retention_bytes,
        }
    }
}

/// The settings that each broker group keeps for a topic.
#[derive(Serialize)]
struct HostSettings<'a> {
    brokers: Vec<Counts<'a>>,
    expire_unread: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    dedup: Option<DedupSettings<'a>>,
}

impl<'a> HostSettings<'a> {
    fn of(hosts: &'a [QueueConfig], dedup: Option<&'a Deduplication>) -> Self {
        Self {
            brokers: hosts.iter().map(Counts::of).collect(),
            expire_unread: hosts.iter().any(unread::expires),
            dedup: dedup.map(DedupSettings::of),
        }
    }
}

fn table(topics: &[Overview]) -> Rows {
    let mut rows = Rows::new(["topic", "message type", "permission", "queues", "brokers"]);
    for topic in topics {
        let hosts = topic.placement.iter().map(|host| format!("{}:{}", host.broker, host.queues));
        rows.push([
            topic.name.clone(),
            topic.message_type.clone(),
            topic.permission.clone(),
            topic.placement.iter().map(|host| host.queues).sum::<u32>().to_string(),
            Vec::from_iter(hosts).join(", "),
        ]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(flags: &str) -> Update {
        #[derive(clap::Parser)]
        struct Only {
            #[command(flatten)]
            update: Update,
        }
        let flags = std::iter::once("updateTopic").chain(flags.split_whitespace());
        <Only as clap::Parser>::parse_from(flags).update
    }

    #[test]
    fn the_retention_has_two_names() {
        let retention = |flags| update(flags).change(false).map(|change| change.retention_ms);
        assert_eq!(retention("-t a").unwrap(), None);
        assert_eq!(retention("-t a --retentionMs 5").unwrap(), Some(5));
        assert_eq!(retention("-t a --retentionMs forever").unwrap(), Some(u64::MAX));
        assert_eq!(retention("-t a -a +reserve.time=1").unwrap(), Some(3_600_000));
        assert!(retention("-t a --retentionMs 5 -a +reserve.time=1").is_err());
    }

    #[test]
    fn a_change_has_only_what_is_given() {
        let empty = TopicSpec { topic: "orders".to_owned(), ..Default::default() };
        assert_eq!(update("-t orders").change(false).unwrap(), empty);
        assert_eq!(update("-t orders").host().unwrap(), TopicHost::default());
        let accepts = |flags| update(flags).change(false).unwrap().accepts;
        assert_eq!(accepts("-t orders -a +message.type=DELAY"), [MessageType::Delay as i32]);
        assert_eq!(accepts("-t orders -a -message.type"), [MessageType::Normal as i32]);
    }

    #[test]
    fn contradictions_are_refused() {
        for bad in ["-t a -p 7", "-t a -r 0", "-t a -w 0"] {
            assert!(update(bad).host().is_err(), "{bad}");
        }
        assert!(update("-t a -a +x=y").change(true).is_err());
        assert_eq!(update("-t a -r 4 -w 4").host().unwrap().write_queues, Some(4));
        assert_eq!(update("-t a -b broker-b -w 0").host().unwrap().write_queues, Some(0));
    }
}
