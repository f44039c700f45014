//! Reads and changes specifications at an access point of an earlier release, with one call for each
//! part. A change may stop halfway there, and a dry run checks nothing.

use proto::{
    admin::{
        AlterSpecRequest, AlterSpecResponse, Attributes, GroupConfig, GroupOptions, GroupSpec,
        LimitedKind, ListAttributesRequest, ListGroupOptionsRequest, ListGroupsRequest,
        ListQueueConfigsRequest, ListSpecsResponse, ListTopicsRequest, PutAttributesRequest,
        PutGroupOptionsRequest, PutGroupRequest, PutTopicRequest, QueueConfig, Retention,
        SpecListing, SwitchGroup, TopicConfig, TopicHost, TopicInfo, TopicSpec, UpdateTopicRequest,
        change_request::Change,
    },
    lite::AttributeMap,
    spec::{Catalog, StoredGroup, StoredTopic, changed_attributes, validate_topic},
    v2::{MessageType, Permission},
};

use super::DEFAULT_QUEUES;
use crate::{
    admin::session::{Session, change::change, if_served},
    failure::Failure,
};

/// The response, which is empty if the release lacks that call too.
macro_rules! list {
    ($session:expr, $rpc:ident, $request:expr) => {
        $session
            .call($request, |mut c, r| async move { if_served(c.$rpc(r).await) })
            .await?
            .unwrap_or_default()
    };
}

/// The response, unless it has an error.
macro_rules! call {
    ($session:expr, $rpc:ident, $request:expr) => {{
        let mut response =
            $session.call($request, |mut c, r| async move { c.$rpc(r).await }).await?;
        Failure::of(response.error.take())?;
        response
    }};
}

pub(super) async fn list(session: &Session) -> Result<ListSpecsResponse, Failure> {
    let topics = list!(session, list_topics, ListTopicsRequest {});
    let groups = list!(session, list_groups, ListGroupsRequest {});
    let queues = list!(session, list_queue_configs, ListQueueConfigsRequest::default());
    let options = list!(session, list_group_options, ListGroupOptionsRequest::default());
    let listing = SpecListing {
        topics: topics.topics,
        queues: queues.queues,
        groups: groups.groups,
        options: options.options,
        attributes: list!(session, list_attributes, ListAttributesRequest::default()).attributes,
        ..Default::default()
    };
    let catalog = Catalog::from(listing);
    Ok(ListSpecsResponse {
        error: topics.error.or(groups.error).or(queues.error).or(options.error),
        topics: catalog.topics.values().map(StoredTopic::spec).collect(),
        groups: catalog.groups.values().map(StoredGroup::spec).collect(),
        ..Default::default()
    })
}

pub(super) async fn alter(
    session: &Session,
    request: AlterSpecRequest,
) -> Result<AlterSpecResponse, Failure> {
    let deduplicates = request.topic.as_ref().is_some_and(TopicSpec::names_deduplication);
    if deduplicates || !request.reassign_to.is_empty() {
        let what = if deduplicates { "deduplication" } else { "reassignTopic" };
        return Err(invalid(format!(
            "{} runs an earlier release, without {what}",
            session.address()
        )));
    }
    match (request.topic, request.group) {
        (Some(topic), _) if !request.dry_run => alter_topic(session, topic).await,
        (_, Some(group)) if !request.dry_run => alter_group(session, group).await,
        _ => Ok(AlterSpecResponse::default()),
    }
}

fn invalid(error: impl std::fmt::Display) -> Failure {
    Failure::Rejected(error.to_string())
}

async fn alter_topic(session: &Session, spec: TopicSpec) -> Result<AlterSpecResponse, Failure> {
    let mut scoped = session.clone();
    scoped.scope.topic = Some(validate_topic(&spec).map_err(invalid)?);
    if spec
        .hosts
        .iter()
        .any(|host| host.options.as_ref().is_some_and(|options| options.local_time_ms() > 0))
    {
        let address = session.address();
        return Err(invalid(format!("{address} runs an earlier release, without a local time")));
    }
    if proto::trace::is_traced(&spec) {
        let address = session.address();
        return Err(invalid(format!("{address} runs an earlier release, without traces")));
    }
    let mut listed = list!(scoped, list_topics, ListTopicsRequest {}).topics.into_iter();
    let old =
        listed.find(|info| info.config.as_ref().is_some_and(|config| config.topic == spec.topic));
    let mut stored = StoredTopic { info: old.clone().unwrap_or_default(), ..Default::default() };
    let mut retention = Retention { topic: spec.topic.clone(), version: 0, ..stored.retention() };
    let mut hosts = spec.hosts.clone();
    if hosts.is_empty() && (old.is_none() || !spec.accepts.is_empty()) {
        hosts.push(TopicHost::default());
    }
    let settings = |host: &TopicHost| (host.read_queues, host.write_queues, host.permission);
    for hosts in hosts.chunk_by(|a, b| settings(a) == settings(b) && a.options == b.options) {
        let (info, queues) = put_route(session, &spec, hosts, &stored.info).await?;
        stored.info = info;
        stored.queues =
            queues.into_iter().map(|config| (config.broker_name.clone(), config)).collect();
    }
    if !spec.attributes.is_empty() {
        let old = attributes(session, LimitedKind::Topic, &spec.topic).await?;
        let values = changed_attributes(&old, &spec.attributes);
        let kind = LimitedKind::Topic.into();
        let attributes = Some(Attributes { kind, name: spec.topic, values, version: 0 });
        call!(session, put_attributes, PutAttributesRequest { attributes });
    }
    if spec.retention_ms.is_some() || spec.retention_bytes.is_some() {
        retention.ms = spec.retention_ms.unwrap_or(retention.ms);
        retention.bytes = spec.retention_bytes.unwrap_or(retention.bytes);
        change(session, Change::PutRetention(retention.clone())).await?;
    }
    stored.set_retention(&retention);
    Ok(AlterSpecResponse {
        created: old.is_none(),
        topic: (!stored.queues.is_empty()).then(|| stored.spec()),
        topic_info: Some(stored.info),
        ..Default::default()
    })
}

/// Gives `hosts`, whose settings are equal, those settings. The first releases have one queue count,
/// and report none.
async fn put_route(
    session: &Session,
    spec: &TopicSpec,
    hosts: &[TopicHost],
    old: &TopicInfo,
) -> Result<(TopicInfo, Vec<QueueConfig>), Failure> {
    let host = &hosts[0];
    let mut broker_names: Vec<_> = hosts.iter().map(|host| host.broker_name.clone()).collect();
    if broker_names == [""] {
        broker_names = old.placement.iter().map(|share| share.broker_name.clone()).collect();
    }
    let mut request = UpdateTopicRequest::default();
    request.topic.clone_from(&spec.topic);
    request.broker_names.clone_from(&broker_names);
    request.read_queues = host.read_queues;
    request.write_queues = host.write_queues;
    request.permission = host.permission;
    request.accepts.clone_from(&spec.accepts);
    request.options.clone_from(&host.options);
    let call = session.call(request, |mut c, r| async move { if_served(c.update_topic(r).await) });
    if let Some(response) = call.await? {
        Failure::of(response.error)?;
        return Ok((response.topic.unwrap_or_default(), response.queues));
    }

    let mut config = old.config.clone().unwrap_or_else(|| TopicConfig {
        topic: spec.topic.clone(),
        queues: DEFAULT_QUEUES,
        permission: Permission::ReadWrite.into(),
        accepts: vec![MessageType::Normal.into()],
    });
    config.queues = host.write_queues.or(host.read_queues).unwrap_or(config.queues);
    config.permission = host.permission.unwrap_or(config.permission);
    if !spec.accepts.is_empty() {
        config.accepts.clone_from(&spec.accepts);
    }
    if let Some(read) = host.read_queues.filter(|read| *read != config.queues && config.queues > 0)
    {
        return Err(Failure::Rejected(format!(
            "-r {read} and -w {} differ, but the release at {} has only one queue count",
            config.queues,
            session.address()
        )));
    }
    let config = Some(config);
    let request = PutTopicRequest { config: config.clone(), broker_names, ..Default::default() };
    let put = call!(session, put_topic, request);
    let info = TopicInfo { config, placement: put.placement, version: put.version, ..old.clone() };
    Ok((info, Vec::new()))
}

async fn alter_group(session: &Session, spec: GroupSpec) -> Result<AlterSpecResponse, Failure> {
    let name = &spec.group;
    let mut scoped = session.clone();
    scoped.scope.group = Some(name.parse().map_err(invalid)?);
    let mut listed = list!(scoped, list_groups, ListGroupsRequest {}).groups.into_iter();
    let config = listed.find(|config| config.group == *name);
    let mut response = AlterSpecResponse { created: config.is_none(), ..Default::default() };
    let mut old = StoredGroup::new(name);
    old.config = config.unwrap_or(old.config);
    let mut list = ListGroupOptionsRequest::default();
    list.group.clone_from(name);
    old.options = list!(session, list_group_options, list).options.pop().unwrap_or(old.options);
    if !spec.attributes.is_empty() {
        old.attributes.values = attributes(session, LimitedKind::Group, name).await?;
    }
    let new = old.changed(&spec, old.version() + 1).map_err(invalid)?;
    response.group = Some(new.spec());

    // The servers assign the versions. The options come first, because the first releases refuse them.
    let parts = new.parts_newer_than(&old);
    let has_changed = |options: &GroupOptions| {
        let mut options = options.clone();
        options.version = old.options.version;
        options != old.options
    };
    if let Some(options) = parts.options.filter(has_changed) {
        let request = PutGroupOptionsRequest { options: Some(options) };
        call!(session, put_group_options, request);
    }
    if let Some(config) = parts.config {
        let config = Some(GroupConfig { version: 0, switch_version: 0, ..config });
        call!(session, put_group, PutGroupRequest { config });
    }
    if parts.attributes.is_some() {
        call!(session, put_attributes, PutAttributesRequest { attributes: parts.attributes });
    }
    if let Some(switch) = parts.switch {
        change(session, Change::SwitchGroup(SwitchGroup { version: 0, ..switch })).await?;
    }
    Ok(response)
}

async fn attributes(
    session: &Session,
    kind: LimitedKind,
    name: &str,
) -> Result<AttributeMap, Failure> {
    let request = ListAttributesRequest { kind: kind.into(), name: name.to_owned() };
    Ok(call!(session, list_attributes, request).attributes.pop().unwrap_or_default().values)
}
