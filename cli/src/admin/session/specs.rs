//! `AlterSpec` and `ListSpecs`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;
use proto::admin::{AlterSpecRequest, AlterSpecResponse, GroupSpec, ListSpecsRequest, TopicSpec};

use super::Session;
use crate::{failure::Failure, terminal};

/// The queues of a new topic on each broker, as in RocketMQ.
pub(crate) const DEFAULT_QUEUES: u32 = 8;

/// The topics and consumer groups that the user may see, by name.
#[derive(Default)]
pub(crate) struct Specs {
    pub(crate) topics: BTreeMap<String, TopicSpec>,
    pub(crate) groups: BTreeMap<String, GroupSpec>,
}

impl Specs {
    /// Fails unless every broker group responds.
    pub(crate) async fn read(session: &Session) -> Result<Self, Failure> {
        let request = ListSpecsRequest { all_topics: true, all_groups: true, ..Default::default() };
        let listed = session.call(request).await?;
        Ok(Self {
            topics: listed.topics.into_iter().map(|spec| (spec.topic.clone(), spec)).collect(),
            groups: listed.groups.into_iter().map(|spec| (spec.group.clone(), spec)).collect(),
        })
    }
}

pub(crate) fn topic_request(change: TopicSpec) -> AlterSpecRequest {
    AlterSpecRequest { topic: Some(change), ..Default::default() }
}

pub(crate) fn group_request(change: GroupSpec) -> AlterSpecRequest {
    AlterSpecRequest { group: Some(change), ..Default::default() }
}

/// Prints a warning for a change that may reorder or repeat messages.
pub(crate) async fn alter(
    session: &Session,
    request: AlterSpecRequest,
) -> Result<AlterSpecResponse, Failure> {
    let wants_expiry = expires_unread(request.topic.as_ref(), request.group.as_ref());
    let wants_no_order = request.group.as_ref().is_some_and(GroupSpec::ignore_order);
    let wants_lane = request.group.as_ref().is_some_and(|spec| spec.lane.is_some());
    let wants_spread = request.topic.as_ref().is_some_and(TopicSpec::dedup_spread);
    let accepts_conflicts =
        request.topic.as_ref().is_some_and(|topic| topic.dedup_refuse_conflicts == Some(false));
    let response = session.call(request).await?;

    if wants_expiry && !expires_unread(response.topic.as_ref(), response.group.as_ref()) {
        let why = "the access point does not know expire_unread, and has taken only the rest of the \
                   change; upgrade it, and repeat the command";
        return Err(Failure::Rejected(why.to_owned()));
    }

    if wants_lane && response.group.as_ref().is_none_or(|spec| spec.lane.is_none()) {
        let why = "the access point does not know lanes, and has stored an ordinary consumer group, \
                   which gets all messages; upgrade it, and repeat the command";
        return Err(Failure::Rejected(why.to_owned()));
    }

    // An access point that does not know `dedup_spread` stores no `false` here, so the default applies.
    let has_lost_false =
        |topic: &TopicSpec| topic.dedup_spread.is_none() && !matches!(topic.dedup_key(), "" | "id");
    if accepts_conflicts && response.topic.as_ref().is_some_and(has_lost_false) {
        let why = "the access point cannot keep dedup_refuse_conflicts off, and has taken only the \
                   rest of the change; upgrade it, and repeat the command";
        return Err(Failure::Rejected(why.to_owned()));
    }

    if wants_no_order && !response.group.as_ref().is_some_and(GroupSpec::ignore_order) {
        warn_once(
            "the order was not turned off for good: once all nodes are upgraded, FIFO topics arrive \
             in order. Repeat the command then",
        );
    }
    if wants_spread && response.topic.as_ref().is_some_and(|topic| topic.dedup_spread.is_none()) {
        warn_once(
            "the access point does not know dedup_spread; upgrade it, and repeat the command",
        );
    }
    warn_once(&response.order_warning);
    warn_once(&forgotten_keys(&response).unwrap_or_default());
    Ok(response)
}

fn expires_unread(topic: Option<&TopicSpec>, group: Option<&GroupSpec>) -> bool {
    topic.is_some_and(TopicSpec::expires_unread) || group.is_some_and(GroupSpec::expire_unread)
}

fn forgotten_keys(response: &AlterSpecResponse) -> Option<String> {
    let before = response
        .differences
        .iter()
        .find(|difference| difference.key == "dedup_key")?
        .old
        .as_ref()?;
    let topic = &response.topic.as_ref()?.topic;
    Some(format!(
        "{topic} forgets the keys ({before}) in its window, so repeats of those messages are stored again"
    ))
}

/// The warnings that were printed. A change and its dry run have the same.
static WARNINGS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

fn warn_once(warning: &str) {
    if !warning.is_empty() && WARNINGS.lock().insert(warning.to_owned()) {
        terminal::warn(warning);
    }
}

/// Whether a change or a dry run of this command has printed a warning.
pub(crate) fn has_warned() -> bool {
    !WARNINGS.lock().is_empty()
}

/// Prints the warning of a change without making it.
pub(crate) async fn preview(
    session: &Session,
    mut request: AlterSpecRequest,
) -> Result<(), Failure> {
    request.dry_run = true;
    alter(session, request).await.map(drop)
}

/// The broker groups of the session's only cluster, sorted; never empty.
pub(crate) async fn one_cluster(session: &Session) -> Result<Vec<String>> {
    let groups = session.broker_groups().await?;
    ensure!(!groups.is_empty(), Failure::NotDone("no broker has registered yet".into()));
    if let Some(group) = groups.iter().find(|group| group.cluster.is_empty()) {
        bail!(Failure::NotDone(format!("broker {} has not registered", group.broker_name)));
    }
    let clusters: BTreeSet<&str> = groups.iter().map(|group| group.cluster.as_str()).collect();
    if clusters.len() > 1 {
        let names = Vec::from_iter(clusters).join(", ");
        bail!(Failure::Rejected(format!("there are clusters {names}; choose one with -c")));
    }
    Ok(Vec::from_iter(BTreeSet::from_iter(groups.into_iter().map(|group| group.broker_name))))
}
