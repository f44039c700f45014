//! Creates or changes a topic on its broker groups.

use futures::FutureExt as _;
use proto::{
    BrokerName, Topic,
    admin::{
        AlterSpecResponse, Attributes, Error, LimitedKind, ListSpecsRequest, SpecParts, TopicHost,
        TopicSpec,
        error::{Cause, Fate},
    },
    lite::TopicAttributes,
    queues,
    spec::{StoredTopic, changed_attributes, differences, topic_settings, validate_topic},
};

use super::{
    keys::RouteChange,
    layout::Layout,
    order,
    write::{Mode, Write, require_known},
};
use crate::{
    Caller, TopicRoute,
    admin::{
        AdminFanout,
        fanout::{chosen, rejected},
        merge::Responses,
        settings::next_version,
        topics::TopicVersions,
    },
    status::Refusal,
};

impl AdminFanout {
    /// A change of the route needs all hosts. The retention and the attributes are stored by those
    /// that can be reached, and the error names the others.
    pub(super) async fn alter_topic(
        &self,
        caller: &Caller,
        change: TopicSpec,
        mode: Mode,
    ) -> Result<AlterSpecResponse, Error> {
        let response = self.change_topic(caller, change, None, mode).await?;
        self.with_trace_topic(caller, response, mode).await
    }

    /// Moves all writable queues of a topic to the broker group `to`, with the other parts of `change`.
    pub(super) async fn reassign(
        &self,
        caller: &Caller,
        change: TopicSpec,
        to: &str,
        mode: Mode,
    ) -> Result<AlterSpecResponse, Error> {
        if !change.hosts.is_empty() {
            return Err(rejected("a reassignment must name no hosts".to_owned()));
        }
        let to = chosen(&self.groups(caller).await?, &[to.to_owned()])?.remove(0);
        let mode = Mode { update_only: true, ..mode };

        let response = self.change_topic(caller, change, Some(&to), mode).await?;
        self.with_trace_topic(caller, response, mode).await
    }

    pub(super) async fn change_topic(
        &self,
        caller: &Caller,
        mut change: TopicSpec,
        moves_to: Option<&BrokerName>,
        mode: Mode,
    ) -> Result<AlterSpecResponse, Error> {
        let topic = validate_topic(&change).map_err(|error| rejected(error.to_string()))?;
        let groups = self.groups(caller).await?;
        let versions = self.versions(caller, &groups, &topic).await;
        let before = versions.newest()?;
        if mode.create_only && before.is_some() {
            return Err(Error::new(
                Fate::Rejected,
                Cause::NameTaken,
                format!("topic {topic} exists"),
            ));
        }
        if mode.update_only && before.is_none() {
            return Err(Refusal::TopicNotFound(topic).to_admin());
        }
        if let Some(to) = moves_to {
            let layout = self.layout(caller, &topic, before, &versions.holders()).await?;
            change.hosts = order::reassigned_hosts(&topic, &layout.stored, to)?;
        }
        let changes_route = before.is_none()
            || !change.hosts.is_empty()
            || !change.accepts.is_empty()
            || change.names_deduplication();
        let layout = if changes_route {
            self.edited_layout(caller, &topic, &change, &versions).await?
        } else {
            self.layout(caller, &topic, before, &versions.holders()).await?
        };
        let old = &layout.stored;
        let known = old.retention().version.max(old.attributes_version());
        let version = next_version(before.map_or(0, |route| route.version).max(known));
        let mut new = old.clone();
        let mut order_warning = String::new();
        let mut hidden = Vec::new();
        if changes_route {
            hidden = self.check_hidden_queues(caller, &topic, &layout, mode).boxed().await?;
            new = routed_with_keys(&layout, &change, moves_to, version)?;
            let route_change = RouteChange { old, new: &new, named: &change, moves_to };
            order_warning = self.order_warning(caller, route_change).await?;
        }
        let named = change_other_parts(&mut new, &change, version)?;
        let names: Vec<_> = layout.groups.iter().cloned().collect();
        let added = versions.new_among(&names);
        let write = |broker| {
            let mut write = layout.write(&new, broker);
            write.is_new = added.contains(broker);
            if !changes_route {
                write.parts.route = None;
                write.parts.other_hosts = None;
                write.parts.keys = None;
            }
            // A new host also gets the parts that the change leaves as they are.
            let others = if write.is_new { all_other_parts(&new) } else { named.clone() };
            write.parts.retention = others.retention;
            write.parts.attributes = others.attributes;
            write
        };
        let writes: Vec<Write> =
            names.iter().map(write).filter(|write| !write.parts.is_empty()).collect();
        if !mode.dry_run {
            // For a topic that exists, a deletion on the new host is what a restore has undone.
            let is_copy = before.is_none();
            self.copy_shared_settings(caller, &versions.reachable(), &added, is_copy).await?;
        }
        let mut unreachable = versions.unreachable();
        unreachable.retain(|(name, _)| {
            let is_placed = new.info.placement.iter().any(|host| host.broker_name == name.as_str());
            !named.is_empty() && (is_placed || queues::is_internal(&topic))
        });
        self.write_all(caller, &writes, unreachable, mode).await?;
        if !mode.dry_run {
            self.reopen_if_unread(caller, &topic, hidden).await?;
        }
        if let Some(to) = moves_to.filter(|_| !mode.dry_run) {
            // The new queues hold only the consumer groups that their broker group knows to read the topic.
            let node = Caller::this_node(caller.deadline);
            if let Err(error) = self.copy_subscriptions(&node, Some(&topic), names, to).await {
                tracing::debug!(%topic, ?error, "failed to copy subscriptions; the leaders will sync them");
            }
        }
        if !mode.dry_run && !order_warning.is_empty() {
            tracing::warn!(%topic, "{order_warning}");
        }
        let mut response = response(old, new, before.is_none());
        response.order_warning = order_warning;
        Ok(response)
    }

    /// The layout with the counts, options and types of the change.
    async fn edited_layout(
        &self,
        caller: &Caller,
        topic: &Topic,
        change: &TopicSpec,
        versions: &TopicVersions,
    ) -> Result<Layout, Error> {
        let groups = versions.groups();
        let before = versions.newest()?;
        let mut names: Vec<_> = before
            .iter()
            .flat_map(|route| &route.placement)
            .map(|(name, _)| name.clone())
            .collect();
        let defaults = [TopicHost::default()];
        let mut edits = Vec::new();
        for host in if change.hosts.is_empty() { &defaults[..] } else { &change.hosts } {
            let chosen = match host.broker_name.as_str() {
                "" if names.is_empty() => groups.clone(),
                "" => groups.iter().filter(|group| names.contains(group)).cloned().collect(),
                _ => chosen(&groups, std::slice::from_ref(&host.broker_name))?,
            };
            names.extend(chosen.iter().cloned());
            edits.push((chosen, host));
        }
        versions.require_reachable(&names)?;
        names.extend(versions.holders());
        names.sort();
        names.dedup();

        let mut layout = self.layout(caller, topic, before, &names).await?;
        if change.expires_unread() {
            let mut levels = layout.levels.iter();
            levels
                .try_for_each(|(broker, level)| require_known("expire_unread", broker, *level))?;
        }
        edits.iter().for_each(|(chosen, host)| layout.edit(chosen, host));
        layout.share_options(&versions.new_among(&names));
        if order::is_marked(&layout.stored) {
            layout.mark_as_ordered(&versions.new_among(&names));
        }
        if !change.accepts.is_empty() {
            layout.accepts.clone_from(&change.accepts);
        }
        if layout.hosts.0.values().all(|counts| counts.write == 0) {
            return Err(rejected(format!("{topic} would have no writable broker")));
        }
        Ok(layout)
    }

    /// The topic's current layout, read from these broker groups.
    async fn layout(
        &self,
        caller: &Caller,
        topic: &Topic,
        route: Option<&TopicRoute>,
        names: &[BrokerName],
    ) -> Result<Layout, Error> {
        let request = ListSpecsRequest { topic: topic.to_string(), ..Default::default() };
        let catalogs = Responses::of(self.catalogs(caller, names, &request).await, |_| None);
        catalogs.error().map_or(Ok(()), Err)?;
        Ok(Layout::new(topic, route, names.iter().cloned().zip(catalogs.succeeded).collect()))
    }

    /// Gives the `remaining` hosts of a topic a route without the others.
    pub(in crate::admin) async fn shrink_placement(
        &self,
        caller: &Caller,
        route: &TopicRoute,
        remaining: &[BrokerName],
    ) -> Result<(), Error> {
        let mut layout = self.layout(caller, &route.topic, Some(route), remaining).await?;
        if order::has_lost_mark(&layout.stored) {
            layout.mark_as_ordered(remaining);
        }

        let version = next_version(route.version);
        let new = routed_with_keys(&layout, &TopicSpec::default(), None, version)?;
        let writes: Vec<_> = remaining.iter().map(|broker| layout.write(&new, broker)).collect();
        self.write_all(caller, &writes, Vec::new(), Mode::default()).await
    }
}

/// The topic with the edited route, and with the keys that fit it.
fn routed_with_keys(
    layout: &Layout,
    named: &TopicSpec,
    moves_to: Option<&BrokerName>,
    version: u64,
) -> Result<StoredTopic, Error> {
    let mut new = layout.routed(version);
    let change = RouteChange { old: &layout.stored, new: &new, named, moves_to };
    let keys = change.keys()?;
    new.queues.values_mut().for_each(|host| host.keys.clone_from(&keys));
    Ok(new)
}

/// Applies the retention and the attributes of a change, and returns the parts that it names.
fn change_other_parts(
    topic: &mut StoredTopic,
    change: &TopicSpec,
    version: u64,
) -> Result<SpecParts, Error> {
    let mut named = SpecParts::default();
    if change.retention_ms.is_some() || change.retention_bytes.is_some() {
        let mut retention = topic.retention();
        retention.ms = change.retention_ms.unwrap_or(retention.ms);
        retention.bytes = change.retention_bytes.unwrap_or(retention.bytes);
        retention.version = version;
        topic.set_retention(&retention);
        named.retention = Some(retention);
    }
    if !change.attributes.is_empty() {
        let old = topic.attributes.take().unwrap_or_default().values;
        let values = TopicAttributes::parse(&changed_attributes(&old, &change.attributes));
        topic.attributes = Some(Attributes {
            kind: LimitedKind::Topic.into(),
            name: change.topic.clone(),
            values: values.map_err(|error| rejected(error.to_string()))?.to_map(),
            version,
        });
        named.attributes.clone_from(&topic.attributes);
    }
    Ok(named)
}

fn all_other_parts(topic: &StoredTopic) -> SpecParts {
    let mut parts = SpecParts {
        retention: Some(topic.retention()).filter(|retention| retention.version > 0),
        ..Default::default()
    };
    parts.attributes.clone_from(&topic.attributes);
    parts
}

fn response(old: &StoredTopic, mut new: StoredTopic, created: bool) -> AlterSpecResponse {
    let spec = new.spec();
    let largest = new.info.placement.iter().map(|place| place.queues).max();
    new.info.config.get_or_insert_default().queues = largest.unwrap_or(0);
    AlterSpecResponse {
        created,
        differences: differences(&topic_settings(&old.spec()), &topic_settings(&spec)),
        topic: Some(spec),
        topic_info: Some(new.info),
        ..Default::default()
    }
}
