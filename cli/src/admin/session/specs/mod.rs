//! `AlterSpec` and `ListSpecs`, also at an access point of a release that lacks them.

mod older;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;
use proto::admin::{AlterSpecRequest, AlterSpecResponse, GroupSpec, ListSpecsRequest, TopicSpec};
use proto::trace::is_traced;

use super::{Session, if_served};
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
        let call =
            session.call(request, |mut c, r| async move { if_served(c.list_specs(r).await) });
        let listed = match call.await? {
            Some(listed) => listed,
            None => older::list(session).await?,
        };
        Failure::of(listed.error)?;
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
    // An earlier release shows only in its response that it has ignored a setting.
    let may_be_ignored =
        |change: &TopicSpec| change.dedup_refuse_conflicts.is_some() || is_traced(change);
    if !request.dry_run && request.topic.as_ref().is_some_and(may_be_ignored) {
        let mut dry_run = request.clone();
        dry_run.dry_run = true;
        send(session, dry_run).await?;
    }

    send(session, request).await
}

async fn send(session: &Session, request: AlterSpecRequest) -> Result<AlterSpecResponse, Failure> {
    let call =
        session.call(request.clone(), |mut c, r| async move { if_served(c.alter_spec(r).await) });
    match Box::pin(call).await? {
        Some(mut response) => {
            Failure::of(response.error.take())?;
            check_conflict_setting(session, &request, &response)?;
            check_tracing(session, &request, &response)?;
            warn_once(&response.order_warning);
            warn_once(&forgotten_keys(&response).unwrap_or_default());
            Ok(response)
        }
        None => Box::pin(older::alter(session, request)).await,
    }
}

/// An access point of release 0.1.3 ignores `dedup_refuse_conflicts`, and its response lacks it.
fn check_conflict_setting(
    session: &Session,
    request: &AlterSpecRequest,
    response: &AlterSpecResponse,
) -> Result<(), Failure> {
    let (Some(change), Some(result)) = (&request.topic, &response.topic) else { return Ok(()) };
    let is_needed =
        change.dedup_refuse_conflicts.is_some_and(|refuses| refuses || !response.created);

    if is_needed && result.dedup_refuse_conflicts.is_none() {
        return Err(Failure::Rejected(format!(
            "{} runs an earlier release, which ignores dedup_refuse_conflicts; upgrade it, and repeat the command",
            session.address()
        )));
    }
    Ok(())
}

/// An access point of release 0.1.3 ignores `trace`, and its response lacks it.
fn check_tracing(
    session: &Session,
    request: &AlterSpecRequest,
    response: &AlterSpecResponse,
) -> Result<(), Failure> {
    let (Some(change), Some(result)) = (&request.topic, &response.topic) else { return Ok(()) };

    if is_traced(change) && !is_traced(result) {
        return Err(Failure::Rejected(format!(
            "{} runs an earlier release, which ignores trace; upgrade it, and repeat the command",
            session.address()
        )));
    }
    Ok(())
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
pub(crate) async fn preview(session: &Session, change: TopicSpec) -> Result<(), Failure> {
    let mut request = topic_request(change);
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
