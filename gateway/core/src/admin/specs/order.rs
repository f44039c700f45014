//! Keeps the order of a topic's messages through a change of its queues, or says why that may fail.

use std::collections::BTreeSet;

use proto::{
    BrokerName, Timestamp, Topic,
    acl::Actions,
    admin::{
        Error, ListQueueConfigsRequest, TopicHost, TopicKeys, TopicOptions, TopicSpec, error::Fate,
    },
    clock::wall_now,
    placement::MAX_QUEUES,
    queues::{STALE_ROUTE, can_write, is_internal},
    spec::StoredTopic,
    users::Permission,
    v2::{self, MessageType},
};

use super::keys::{RouteChange, writable_queues};
use crate::{
    Caller,
    admin::{AdminFanout, fanout::rejected, merge::Responses},
    forward::operation::queues::QueueConfigs,
};

/// A warning names at most this many consumer groups.
const NAMED_GROUPS: usize = 5;
const STOP_PRODUCERS: &str = "stop the producers until the consumers have caught up";

/// The changes that close all writable queues of a topic, and open as many on `to`.
pub(super) fn reassigned_hosts(
    topic: &Topic,
    stored: &StoredTopic,
    to: &BrokerName,
) -> Result<Vec<TopicHost>, Error> {
    let refuse = |why: &str| Err(rejected(format!("{topic} cannot be reassigned: {why}")));
    let from = writable_queues(stored);
    let options = || stored.queues.values().filter_map(|host| host.options.as_ref());
    let permission = stored.info.config.as_ref().map(|config| config.permission);
    if is_internal(topic) {
        return refuse("each broker group has its own");
    } else if !permission
        .and_then(|number| v2::Permission::try_from(number).ok())
        .is_some_and(can_write)
    {
        return refuse("it is not writable");
    } else if options()
        .any(|options| options.static_queues.is_some() || !options.order_conf().is_empty())
    {
        return refuse("its static queues or its orderConf name its broker groups");
    } else if from.len() > 1 && from.iter().any(|host| host.broker_name == to.as_str()) {
        return refuse(&format!(
            "it has writable queues on {to}, and order can be kept only on other queues"
        ));
    }
    if let Some(seconds) = stale_route_seconds(stored, to) {
        let message = format!(
            "{topic} has just moved away from {to}, and classic producers may still know its queues there by other numbers; repeat the command in {seconds} s"
        );
        return Err(Error { fate: Fate::NotDone.into(), message, ..Default::default() });
    }
    let host = |name: &str, queues: u32| TopicHost {
        broker_name: name.to_owned(),
        write_queues: Some(queues),
        ..Default::default()
    };
    let queues = from.iter().map(|host| host.queues).sum();
    let mut target = host(to.as_str(), queues);
    target.read_queues =
        Some(stored.queues.get(to.as_str()).map_or(0, |config| config.read_queues).max(queues));
    target.permission = permission;
    if is_marked(stored) {
        target.options.get_or_insert_default().order = Some(true);
    }
    Ok(from.iter().map(|source| host(&source.broker_name, 0)).chain([target]).collect())
}

/// How long producers may still have a route in which the queues of `to` were not the first ones.
fn stale_route_seconds(stored: &StoredTopic, to: &BrokerName) -> Option<u64> {
    let placement = stored.keys()?.placement.as_ref()?;
    placement
        .former
        .iter()
        .find(|former| former.broker_name == to.as_str() && former.first_queue > 0)?;
    // A version is the time of its change.
    let left = Timestamp(placement.version).plus(STALE_ROUTE).since(wall_now());
    (!left.is_zero()).then(|| left.min(STALE_ROUTE).as_secs() + 1)
}

impl AdminFanout {
    /// Empty if the change keeps every order that the brokers know of.
    pub(super) async fn order_warning(
        &self,
        caller: &Caller,
        change: RouteChange<'_>,
    ) -> Result<String, Error> {
        let topic = change.new.name();
        let moves_keys = change.moves_keys() && change.moves_to.is_none();
        // A live move keeps the order by its own holds.
        let is_live_move = change
            .named
            .hosts
            .iter()
            .flat_map(|host| &host.options)
            .any(|options| options.migration.is_some());
        let is_new = change.old.info.placement.is_empty();
        if is_live_move || is_new {
            return Ok(String::new());
        }

        let mut warnings = Vec::from_iter(lost_order(change));
        warnings.extend(lost_keys(change));
        if !moves_keys {
            return Ok(warnings.join("; "));
        }

        warnings.extend(undone_move(change));
        if let Some(reason) = without_handover(change) {
            warnings.push(format!(
                "this change can reorder the messages of {topic}, because {reason}. To keep their order, {STOP_PRODUCERS}"
            ));
        }
        if let Some(consumers) = self.orderly_consumers(caller, change).await? {
            warnings.push(format!(
                "{topic} {consumers}. Classic producers choose their own queues, so this change can reorder their messages. To keep the order, move the whole topic (mqadmin reassignTopic), or {STOP_PRODUCERS}"
            ));
        }
        Ok(warnings.join("; "))
    }

    /// The end of a sentence about the topic's classic orderly consumers; `None` without a sign of any.
    async fn orderly_consumers(
        &self,
        caller: &Caller,
        change: RouteChange<'_>,
    ) -> Result<Option<String>, Error> {
        let hosts = change.old.info.placement.iter().flat_map(|host| host.broker_name.parse());
        let remaining = |host: &BrokerName| {
            change.new.info.placement.iter().any(|placed| placed.broker_name == host.as_str())
        };
        let request = ListQueueConfigsRequest {
            topic: change.new.name().to_owned(),
            with_subscriptions: true,
        };
        // As this node, because a caller may change a topic without the right to list its consumers.
        let node = Caller::this_node(caller.deadline);
        let lists =
            self.call_each::<QueueConfigs>(&node, hosts.filter(remaining).collect(), request).await;
        let lists = Responses::of(lists, |list| list.error.take());
        // A host that has missed the creation of the topic rejects the call.
        lists.error().filter(|error| error.fate() != Fate::Rejected).map_or(Ok(()), Err)?;
        let configs = lists.succeeded.into_iter().flat_map(|list| list.queues);
        let groups: BTreeSet<_> = configs.flat_map(|config| config.orderly_groups).collect();
        if groups.is_empty() {
            return Ok(is_marked(change.new).then(|| "is marked as ordered".to_owned()));
        }
        let visible = groups
            .iter()
            .filter(|group| caller.may(&Permission::group(group.as_str(), Actions::GET)));
        let mut names: Vec<_> = visible.take(NAMED_GROUPS).map(String::as_str).collect();
        let more = format!("{} not shown", groups.len() - names.len());
        names.extend((names.len() < groups.len()).then_some(more.as_str()));
        Ok(Some(format!("has classic orderly consumer groups ({})", names.join(", "))))
    }
}

/// Whether any of its broker groups marks the topic as ordered.
pub(super) fn is_marked(topic: &StoredTopic) -> bool {
    topic.queues.values().filter_map(|host| host.options.as_ref()).any(TopicOptions::order)
}

/// Whether the topic's deduplication relies on a mark that only a removed broker group had.
pub(super) fn has_lost_mark(remaining: &StoredTopic) -> bool {
    let named = TopicSpec::default();
    let unchanged = RouteChange { old: remaining, new: remaining, named: &named, moves_to: None };
    remaining.keys().is_some_and(TopicKeys::has_spread)
        && keeps_queue(remaining) == Some(true)
        && !unchanged.is_ordered()
}

/// `None` if the topic does not deduplicate.
fn keeps_queue(topic: &StoredTopic) -> Option<bool> {
    Some(topic.keys()?.deduplication.as_ref()?.keeps_queue)
}

/// No broker can see whether a producer uses a queue selector, so these warnings need no evidence.
fn lost_order(change: RouteChange<'_>) -> Option<String> {
    let topic = change.new.name();
    if spreads_sends(change.new) && !spreads_sends(change.old) {
        return Some(format!(
            "deduplication spreads the classic sends of {topic} by key, which reorders those of producers with a queue selector. To keep each in its queue, turn that off (mqadmin updateTopic --dedupSpread false)"
        ));
    }

    (is_marked(change.old) && !change.is_ordered()).then(|| {
        format!("{topic} loses its mark as ordered, so later changes can reorder its messages")
    })
}

/// A key lies where its producer sent it, and a topic that spreads its sends looks only at its owner.
fn lost_keys(change: RouteChange<'_>) -> Option<String> {
    let topic = change.new.name();
    let is_rerouted = keeps_queue(change.old)? && !keeps_queue(change.new)?;

    (is_rerouted && change.old.info.placement.len() > 1).then(|| {
        format!("classic sends of {topic} go to other broker groups than before, so repeats of the messages in its window may be stored again")
    })
}

fn undone_move(change: RouteChange<'_>) -> Option<String> {
    let topic = change.new.name();
    let former = &change.old.keys()?.placement.as_ref()?.former;
    let mut reopened: Vec<_> =
        writable_queues(change.new).into_iter().map(|host| host.broker_name).collect();
    reopened.retain(|name| former.iter().any(|queues| queues.broker_name == *name));

    (!reopened.is_empty()).then(|| {
        format!(
            "this change reopens {topic} on {}, from where it was moved, which can reorder the messages of classic producers. To keep it closed there, name only its current broker group (mqadmin updateTopic -b)",
            reopened.join(", ")
        )
    })
}

fn spreads_sends(topic: &StoredTopic) -> bool {
    topic.keys().is_some_and(TopicKeys::spreads_sends)
}

/// Why the message groups of gRPC producers are not handed over.
fn without_handover(change: RouteChange<'_>) -> Option<String> {
    if change.accepts(MessageType::Lite) {
        return Some("lite topics are not handed over".to_owned());
    }
    if !change.accepts(MessageType::Fifo) {
        return None;
    }
    let version = change
        .new
        .keys()
        .and_then(|keys| keys.placement.as_ref())
        .map(|placement| placement.version);
    (version != Some(change.new.info.version))
        .then(|| format!("it has over {MAX_QUEUES} writable queues"))
}
