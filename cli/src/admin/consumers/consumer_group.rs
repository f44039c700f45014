//! updateSubGroup, deleteSubGroup, getConsumerConfig.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::{ArgAction, Args};
use proto::{
    ConsumerGroup, Topic,
    admin::{
        GroupConfig, GroupProgressRequest, GroupProgressResponse, GroupSpec, LimitedKind,
        ListGroupsRequest, QueueProgress, RetryBackoff, operation::Kind,
    },
    lite::AllGroupAttributes,
    spec::{Order, attribute_changes},
};
use raftmq_admin::wording;
use serde::Serialize;

use super::{
    backoff::{self, ExponentialDelays},
    group_options::{self, ChangedOptions},
    lanes::{LaneFlags, LaneSettings},
};
use crate::{
    admin::{
        metadata::deletion,
        operation::{self, OperationFlags},
        session::{Session, resolve, specs},
        topics::{lite, unread},
    },
    failure::Failure,
    output::{Report, Rows},
};

/// The default number of retries, as in RocketMQ.
pub(crate) const DEFAULT_RETRIES: u32 = 16;

#[derive(Debug, Args)]
pub(crate) struct Update {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only in this cluster.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Only in the cluster of this broker, given by name or address.
    #[arg(short = 'b', long = "brokerAddr")]
    broker: Option<String>,
    /// true: consume all topics in order. auto: only FIFO topics. false: none [default for a new
    /// group: auto].
    #[arg(short = 'o', long = "consumeMessageOrderly", value_name = "ORDERLY")]
    order: Option<Order>,
    /// Maximum retries before a message becomes a dead letter [default: 16].
    #[arg(short = 'r', long = "retryMaxTimes")]
    retries: Option<u32>,
    /// Retry delays: {"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,5000]}} or
    /// {"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":5000,"max":7200000,"multiplier":2}}
    #[arg(short = 'p', long = "groupRetryPolicy")]
    retry_policy: Option<String>,
    /// Whether the group may consume [default for a new group: true].
    #[arg(short = 's', long = "consumeEnable", action = ArgAction::Set)]
    enabled: Option<bool>,
    /// +lite.bind.topic=TOPIC, +lite.sub.model=Shared|Exclusive, +lite.sub.client.quota=N,
    /// +lite.sub.reset.offset.exclusive=true, +lite.sub.reset.offset.unsubscribe=true,
    /// +lite.sub.wildcard=true or +priority.factor=PERCENT, separated by commas. -NAME restores a
    /// default.
    #[arg(long = "attributes", allow_hyphen_values = true, value_delimiter = ',')]
    attributes: Vec<String>,
    /// Has no effect on where a new group starts.
    #[arg(short = 'm', long = "consumeFromMinEnable", action = ArgAction::Set)]
    _from_min: Option<bool>,
    /// Whether classic push consumers may broadcast [default for a new group: true].
    #[arg(short = 'd', long = "consumeBroadcastEnable", action = ArgAction::Set)]
    broadcast: Option<bool>,
    /// true: retention times, size limits and a full disk also delete the messages that this
    /// consumer group has not consumed. false: those stay [default for a new group: false].
    #[arg(long = "expireUnread", alias = "expire-unread", action = ArgAction::Set)]
    expire_unread: Option<bool>,
    #[command(flatten)]
    lane: LaneFlags,
}

#[derive(Serialize)]
struct Updated<'a> {
    done: &'a str,
    group: &'a str,
    fifo: bool,
    ignore_order: bool,
    enabled: bool,
    expire_unread: bool,
    max_attempts: u32,
    backoff_ms: Vec<u64>,
    exponential_backoff: Option<ExponentialDelays>,
    lane: Option<LaneSettings>,
}

impl Update {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.only_cluster(session).await?.as_deref()).await?;
        let is_new = find(session, &self.group).await?.is_none();
        let lane = self.lane.change(session, &self.group).await?;
        let change = GroupSpec { lane, ..self.change(is_new)? };
        let altered = specs::alter(session, specs::group_request(change)).await?;

        let done = if altered.created { "created" } else { "updated" };
        let spec = altered.group.unwrap_or_default();
        let backoff = spec.backoff.clone().unwrap_or_default();
        let json = Updated {
            done,
            group: &spec.group,
            fifo: spec.fifo(),
            ignore_order: spec.ignore_order(),
            enabled: spec.enabled(),
            expire_unread: spec.expire_unread(),
            max_attempts: spec.max_attempts(),
            backoff_ms: backoff.steps_ms,
            exponential_backoff: backoff.exponential.map(ExponentialDelays::of),
            lane: spec.lane.clone().map(Into::into),
        };

        let attributes = AllGroupAttributes::parse(&spec.attributes)?;
        let order = match attributes.base.bind_topic {
            Some(topic) if attributes.wildcard.is_some() => format!("all lite topics of {topic}"),
            Some(topic) => format!("the lite topics of {topic}"),
            None => match spec.order() {
                Order::Always => "in order",
                Order::ByTopic => "FIFO topics in order and others concurrently",
                Order::Never => "concurrently",
            }
            .to_owned(),
        };
        let attempts = spec.max_attempts();
        let text =
            format!("consumer group {} {done}: consumes {order}, {attempts} attempts", spec.group);

        let of_unread = self.expire_unread.map(unread::describe_group);
        let grace = (self.expire_unread == Some(true)).then_some(unread::AFTER_GRACE);
        let of_lane = spec.lane.as_ref().map(|lane| wording::lane(&spec.group, lane).to_string());

        let report = of_lane.into_iter().fold(Report::new(json).line(text), Report::line);
        Ok(of_unread.into_iter().chain(grace).fold(report, Report::line))
    }

    /// The cluster that `-c` names, or that the broker of `-b` belongs to.
    async fn only_cluster(&self, session: &Session) -> Result<Option<String>> {
        let (None, Some(brokers)) = (&self.cluster, &self.broker) else {
            return Ok(self.cluster.clone());
        };
        // With one cluster any address is accepted, such as RocketMQ's default 127.0.0.1:10911.
        if resolve::cluster_names(session).await?.len() < 2 {
            return Ok(None);
        }
        resolve::common_cluster(session, brokers).await
    }

    fn change(&self, is_new: bool) -> Result<GroupSpec> {
        let mut change = GroupSpec {
            group: self.group.to_string(),
            enabled: self.enabled,
            // A new group gets stored settings, which tell it from one that a consumer created on use.
            fifo: is_new.then_some(false),
            max_attempts: self.retries.map(|retries| retries.saturating_add(1)),
            expire_unread: self.expire_unread,
            ..Default::default()
        };
        if let Some(order) = self.order {
            change.set_order(order);
        }
        if let Some(json) = &self.retry_policy {
            let policy = change.backoff.insert(RetryBackoff::default());
            (policy.steps_ms, policy.exponential) = backoff::parse(json)?;
        }
        change.broadcast_disabled = self.broadcast.map(|allowed| !allowed);
        change.attributes = attribute_changes(&self.attributes)?;
        Ok(change)
    }
}

#[derive(Debug, Args)]
pub(crate) struct DeleteGroup {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only in this cluster.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// false: keep the offsets, for when the consumer group is used again. They hold no messages
    /// meanwhile [default: true].
    #[arg(short = 'r', long = "removeOffset", action = clap::ArgAction::Set)]
    remove_offset: Option<bool>,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
struct Deleted<'a> {
    done: &'a str,
    group: &'a str,
}

impl DeleteGroup {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.cluster.as_deref()).await?;
        if self.remove_offset == Some(false) {
            return self.keep_offsets(session).await;
        }

        let group = &self.group;
        let question = format!("delete consumer group {group} with its progress");
        let deletion = Kind::DeleteGroup(group.to_string());
        let summary = self.flags.run(session, deletion, |_| Some(question)).await?;
        Ok(deletion::report(&summary, "consumer group", "group", group.as_str()))
    }

    async fn keep_offsets(&self, session: &Session) -> Result<Report> {
        let group = &self.group;
        anyhow::ensure!(
            !self.flags.dry_run,
            "--dryRun cannot be used with -r false, which deletes no offset"
        );
        self.flags.confirmation.get(&format!("delete the settings of consumer group {group}"))?;

        let exists = find(session, group).await?.is_some();
        group_options::delete_settings(session, group).await?;
        let remains = operation::staying_after(session, Kind::DeleteGroup(group.to_string())).await;

        let (done, words) =
            if exists { ("deleted", "deleted") } else { ("absent", "does not exist") };
        Ok(Report::new(Deleted { done, group: group.as_str() })
            .line(format!("consumer group {group} {words}; offsets kept"))
            .note(remains))
    }
}

/// A group's progress in each queue, of one topic or of all, sorted.
pub(crate) async fn queues(
    session: &Session,
    group: &str,
    topic: Option<&Topic>,
) -> Result<Vec<QueueProgress>> {
    let GroupProgressResponse { error, queues } = reachable_queues(session, group, topic).await?;
    Failure::of(error)?;
    Ok(queues)
}

/// Like [`queues`], but with any queue it leaves the error of other broker groups in the response.
pub(super) async fn reachable_queues(
    session: &Session,
    group: &str,
    topic: Option<&Topic>,
) -> Result<GroupProgressResponse> {
    let topic = topic.map(Topic::to_string).unwrap_or_default();
    let request = GroupProgressRequest { group: group.to_owned(), topic };
    let response = session.partial(request).await?;

    Failure::of(response.error.clone().filter(|_| response.queues.is_empty()))?;
    Ok(response)
}

#[derive(Debug, Args)]
pub(crate) struct Settings {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
}

impl Settings {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Some(config) = find(session, &self.group).await? else {
            bail!(Failure::Rejected(format!("consumer group {} does not exist", self.group)));
        };

        let mut settings = GroupSettings::of(&config);
        settings.attributes = lite::shown(session, LimitedKind::Group, self.group.as_str()).await;
        let mut options = group_options::list(session, self.group.as_str()).await?;
        settings.options = options.pop().map(ChangedOptions::of);

        // The table has a row for each key of the JSON.
        let json = serde_json::to_value(settings)?;
        let mut rows = Rows::new(["setting", "value"]);
        for (name, value) in json.as_object().into_iter().flatten() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            rows.push([name.clone(), text]);
        }
        Ok(Report::new(json).rows(rows))
    }
}

#[derive(Serialize)]
pub(crate) struct GroupSettings {
    pub(crate) group: String,
    consume_enable: bool,
    consume_message_orderly: bool,
    retry_max_times: u32,
    retry_policy: RetryPolicy,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
    #[serde(flatten)]
    options: Option<ChangedOptions>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum RetryPolicy {
    Exponential(ExponentialDelays),
    Steps(Vec<u64>),
}

impl GroupSettings {
    pub(crate) fn of(config: &GroupConfig) -> Self {
        Self {
            group: config.group.clone(),
            consume_enable: !config.disabled,
            consume_message_orderly: config.fifo,
            retry_max_times: config.max_attempts.saturating_sub(1),
            retry_policy: match config.exponential_backoff {
                Some(policy) => RetryPolicy::Exponential(ExponentialDelays::of(policy)),
                None => RetryPolicy::Steps(config.backoff_ms.clone()),
            },
            attributes: BTreeMap::new(),
            options: None,
        }
    }
}

/// The settings of every group, by name.
pub(crate) async fn all_settings(session: &Session) -> Result<Vec<GroupSettings>> {
    let mut all = groups(session).await?;
    all.sort_by(|a, b| a.group.cmp(&b.group));
    let options = group_options::list(session, "").await?;
    let options: BTreeMap<_, _> = options.iter().map(|options| (&options.group, options)).collect();

    let settings = |config: &GroupConfig| GroupSettings {
        options: options.get(&config.group).map(|&options| ChangedOptions::of(options.clone())),
        ..GroupSettings::of(config)
    };
    Ok(all.iter().map(settings).collect())
}

/// Messages that the group has yet to finish, those in flight included.
pub(crate) fn lag(queue: &QueueProgress) -> u64 {
    queue.ready + queue.lasting
}

/// The group, if it exists. An unresponsive broker is an error only if no other broker has the
/// group.
pub(crate) async fn find(
    session: &Session,
    group: &ConsumerGroup,
) -> Result<Option<GroupConfig>, Failure> {
    let mut session = session.clone();
    session.scope.group = Some(group.clone());
    let response = session.partial(ListGroupsRequest {}).await?;
    let found = response.groups.into_iter().find(|known| known.group == group.as_str());
    if found.is_none() {
        Failure::of(response.error)?;
    }
    Ok(found)
}

pub(crate) async fn groups(session: &Session) -> Result<Vec<GroupConfig>, Failure> {
    Ok(session.call(ListGroupsRequest {}).await?.groups)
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
        let flags = std::iter::once("updateSubGroup").chain(flags.split_whitespace());
        <Only as clap::Parser>::parse_from(flags).update
    }

    #[test]
    fn the_flags_of_the_official_tests_are_understood() {
        let update = update("-g g -c DefaultCluster -s true -o true -m false -d false");
        let change = update.change(true).unwrap();
        assert!(change.fifo() && change.enabled() && change.broadcast_disabled());
    }

    #[test]
    fn a_change_has_only_what_is_given() {
        let mut expected = GroupSpec { group: "g".to_owned(), ..Default::default() };
        assert_eq!(update("-g g -m true").change(false).unwrap(), expected);
        expected.set_order(Order::Never);
        expected.max_attempts = Some(5);
        assert_eq!(update("-g g -o false -r 4").change(false).unwrap(), expected);
    }

    #[test]
    fn an_empty_retry_policy_is_refused() {
        assert!(update("-g g -p {}").change(true).is_err());
    }

    #[test]
    fn what_is_in_flight_counts_as_lag() {
        let queue = QueueProgress { ready: 4, lasting: 2, ..Default::default() };
        assert_eq!(lag(&queue), 6);
    }
}
