//! Decides whether a topic can get queues on one more broker group without harm.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    admin::{
        GroupSpec, ListQueueConfigsRequest, ListSubscriptionsRequest, QueueConfig, TopicHost,
        TopicOptions, TopicSpec, topic_move::Stage,
    },
    queues::can_write,
    v2::{MessageType, Permission},
};
use serde::Serialize;

use crate::{
    admin::session::{Session, specs},
    failure::Failure,
};

/// A reason names at most this many consumer groups.
const NAMED_GROUPS: usize = 3;

pub(super) enum Verdict {
    /// It would get this many writable queues.
    Extend {
        queues: u32,
    },
    /// It is writable on the broker group already.
    Present,
    LeaveOut(Reason),
}

/// Why a topic is left out.
#[derive(Serialize)]
pub(super) struct Reason {
    /// For scripts.
    pub(super) kind: &'static str,
    #[serde(rename = "reason")]
    pub(super) text: String,
}

impl Reason {
    fn new(kind: &'static str, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    fn order(text: impl Into<String>) -> Self {
        Self::new("order", text)
    }
}

/// What all topics are judged by.
pub(super) struct Examiner<'a> {
    pub(super) session: &'a Session,
    /// The broker group that the topics are extended to.
    pub(super) broker: &'a str,
    /// The broker groups of its cluster.
    pub(super) cluster: &'a [String],
    /// The consumer groups that the user may see.
    pub(super) groups: &'a BTreeMap<String, GroupSpec>,
    /// The operator knows that only gRPC producers send to the FIFO topics.
    pub(super) include_fifo: bool,
    /// The broker group has the trace topic.
    pub(super) has_trace_topic: bool,
}

impl Examiner<'_> {
    pub(super) async fn examine(&self, topic: &TopicSpec) -> Result<Verdict, Failure> {
        if let Some(host) = writable_on(topic, self.broker) {
            // The change of a traced topic ends with the trace topic, and may have failed there.
            let is_traced = host.options.as_ref().is_some_and(TopicOptions::trace);
            return Ok(if is_traced && !self.has_trace_topic {
                Verdict::Extend { queues: host.write_queues() }
            } else {
                Verdict::Present
            });
        }

        let configs = self.configs(topic).await?;
        let reason = self
            .placement_reason(topic, &configs)
            .or_else(|| self.settings_reason(topic))
            .or_else(|| self.consumers_reason(topic, &configs));
        if let Some(reason) = reason {
            return Ok(Verdict::LeaveOut(reason));
        }

        match self.broadcast_reason(topic).await? {
            Some(reason) => Ok(Verdict::LeaveOut(reason)),
            None => self.dry_run(topic).await,
        }
    }

    /// The topic on each of its broker groups, with its consumer groups and their locks.
    async fn configs(&self, topic: &TopicSpec) -> Result<Vec<QueueConfig>, Failure> {
        let request =
            ListQueueConfigsRequest { topic: topic.topic.clone(), with_subscriptions: true };

        Ok(self.session.call(request).await?.queues)
    }

    /// An operator has chosen the topic's broker groups on purpose.
    fn placement_reason(&self, topic: &TopicSpec, configs: &[QueueConfig]) -> Option<Reason> {
        let broker = self.broker;
        let mut placements =
            configs.iter().filter_map(|config| config.keys.as_ref()?.placement.as_ref());
        let mut moves = options(topic).filter_map(|options| options.migration.as_ref());

        if let Some(host) =
            topic.hosts.iter().find(|host| !self.cluster.contains(&host.broker_name))
        {
            let text = format!("it is also on {}, outside this cluster", host.broker_name);
            Some(Reason::new("other_cluster", text))
        } else if placements.any(|placement| !placement.former.is_empty()) {
            Some(Reason::new("moved", "reassignTopic has moved it"))
        } else if moves.any(|record| !matches!(record.stage(), Stage::NotStarted | Stage::Finished))
        {
            Some(Reason::new("moved", "its moveTopic is not finished"))
        } else if topic.hosts.iter().any(|host| host.broker_name == broker) {
            Some(Reason::new("closed", format!("it is closed for sends on {broker}")))
        } else if !topic.hosts.iter().any(is_writable) {
            Some(Reason::new("closed", "it is closed for sends"))
        } else {
            None
        }
    }

    /// The topic's own settings say that it has an order.
    fn settings_reason(&self, topic: &TopicSpec) -> Option<Reason> {
        let is_marked = |options: &TopicOptions| {
            options.order() || options.migration.as_ref().is_some_and(|record| record.ordered)
        };

        if options(topic).any(|options| options.static_queues.is_some()) {
            Some(Reason::order("it is a static topic"))
        } else if options(topic).any(|options| !options.order_conf().is_empty()) {
            Some(Reason::order("it has an orderConf"))
        } else if options(topic).any(is_marked) {
            Some(Reason::order("it is marked as ordered"))
        } else if accepts(topic, MessageType::Lite) {
            Some(Reason::order("its lite topics would not be handed over"))
        } else if accepts(topic, MessageType::Fifo) && !self.include_fifo {
            Some(Reason::new("fifo", "it takes FIFO messages"))
        } else {
            None
        }
    }

    /// A consumer group relies on the order of a queue.
    fn consumers_reason(&self, topic: &TopicSpec, configs: &[QueueConfig]) -> Option<Reason> {
        let locking = configs.iter().flat_map(|config| &config.orderly_groups);
        if let Some(names) = named(locking) {
            return Some(Reason::order(format!("orderly consumers lock its queues ({names})")));
        }
        // A hand-over keeps the order of message groups for ordered consumer groups.
        if accepts(topic, MessageType::Fifo) {
            return None;
        }

        let subscriptions = configs.iter().flat_map(|config| &config.subscriptions);
        let readers = subscriptions.map(|subscription| &subscription.group);
        let is_ordered = |name: &&String| self.groups.get(*name).is_some_and(GroupSpec::fifo);
        if let Some(names) = named(readers.clone().filter(is_ordered)) {
            return Some(Reason::order(format!("ordered consumer groups read it ({names})")));
        }

        let names = named(readers.filter(|name| !self.groups.contains_key(*name)))?;
        let text = format!("the settings of its consumer groups could not be read ({names})");
        Some(Reason::new("unknown", text))
    }

    /// A broadcasting consumer would start the new queues at their end.
    async fn broadcast_reason(&self, topic: &TopicSpec) -> Result<Option<Reason>, Failure> {
        let request = ListSubscriptionsRequest { topic: topic.topic.clone(), ..Default::default() };

        let response = self.session.call(request).await?;

        let broadcasting = response.subscriptions.iter().filter(|subscription| {
            subscription.members.iter().any(|member| member.is_broadcasting)
        });
        let names = named(broadcasting.map(|subscription| &subscription.group));
        Ok(names.map(|names| {
            Reason::new(
                "broadcast",
                format!("broadcasting consumers would skip messages ({names})"),
            )
        }))
    }

    /// The access point knows further risks, such as deduplication and low feature levels.
    async fn dry_run(&self, topic: &TopicSpec) -> Result<Verdict, Failure> {
        let mut request = specs::topic_request(change(&topic.topic, self.broker));
        request.dry_run = true;

        let response = self.session.call(request).await?;
        if !response.order_warning.is_empty() {
            return Ok(Verdict::LeaveOut(Reason::order(response.order_warning)));
        }

        let is_on_one_group =
            topic.hosts.iter().filter(|host| host.write_queues() > 0).count() == 1;
        if is_on_one_group && !topic.dedup_key().is_empty() {
            let why = "it deduplicates, so keeping the order would make each classic send ask all its \
                       broker groups; extend it with updateTopic";
            return Ok(Verdict::LeaveOut(Reason::order(why.to_owned())));
        }

        let mut hosts = response.topic.into_iter().flat_map(|topic| topic.hosts);
        let added = hosts.find(|host| host.broker_name == self.broker).unwrap_or_default();
        Ok(Verdict::Extend { queues: added.write_queues() })
    }
}

/// Adds a broker group to a topic, with the queue count and the settings of the others.
pub(super) fn change(topic: &str, broker: &str) -> TopicSpec {
    let host = TopicHost { broker_name: broker.to_owned(), ..Default::default() };

    TopicSpec { topic: topic.to_owned(), hosts: vec![host], ..Default::default() }
}

pub(super) fn writable_on<'a>(topic: &'a TopicSpec, broker: &str) -> Option<&'a TopicHost> {
    topic.hosts.iter().find(|host| host.broker_name == broker && is_writable(host))
}

fn is_writable(host: &TopicHost) -> bool {
    host.write_queues() > 0 && Permission::try_from(host.permission()).is_ok_and(can_write)
}

fn accepts(topic: &TopicSpec, kind: MessageType) -> bool {
    topic.accepts.contains(&kind.into())
}

fn options(topic: &TopicSpec) -> impl Iterator<Item = &TopicOptions> {
    topic.hosts.iter().filter_map(|host| host.options.as_ref())
}

/// The first few of these consumer groups; `None` if there is none.
fn named<'a>(groups: impl Iterator<Item = &'a String>) -> Option<String> {
    let groups: BTreeSet<_> = groups.collect();
    let mut names: Vec<_> = groups.iter().take(NAMED_GROUPS).copied().cloned().collect();
    if groups.len() > NAMED_GROUPS {
        names.push(format!("{} more", groups.len() - NAMED_GROUPS));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
