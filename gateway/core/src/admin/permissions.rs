//! The actions and the longer permission rules that the declarations of the RPCs use.

use proto::{
    acl::Actions,
    admin::{self, LimitedKind, change_request::Change},
    lite::{AttributeMap, BIND_TOPIC},
    name::owning_group,
    users::Permission,
};

pub(super) const PUB: Actions = Actions::PUB;
pub(super) const SUB: Actions = Actions::SUB;
pub(super) const GET: Actions = Actions::GET;
pub(super) const UPDATE: Actions = Actions::UPDATE;
pub(super) const DELETE: Actions = Actions::DELETE;
/// RocketMQ has one request for creating and changing.
pub(super) const PUT: Actions = Actions::CREATE.or(UPDATE);

/// Any of these on a topic lets a consumer group's settings refer to it.
const REFER: Actions = SUB.or(GET).or(PUT);

/// A permission on a topic or a consumer group; for other kinds, on the cluster.
pub(super) fn named(kind: LimitedKind, name: &str, actions: Actions) -> Permission {
    match kind {
        LimitedKind::Topic => Permission::topic(name, actions),
        LimitedKind::Group => Permission::group(name, actions),
        LimitedKind::Client | LimitedKind::User | LimitedKind::Unspecified => {
            Permission::cluster(actions)
        }
    }
}

/// Create is not enough for a setting that can delete messages or stop deliveries.
pub(super) fn alter_spec(request: &admin::AlterSpecRequest) -> Vec<Permission> {
    let topic = request.topic.iter().map(|spec| {
        let has_retention = spec.retention_ms.is_some() || spec.retention_bytes.is_some();
        let can_delete = has_retention || spec.expires_unread();
        Permission::topic(&spec.topic, if can_delete { UPDATE } else { PUT })
    });
    let group = request.group.iter().map(|spec| {
        let needs_update = spec.enabled.is_some() || spec.expire_unread();
        Permission::group(&spec.group, if needs_update { UPDATE } else { PUT })
    });
    // Only nodes send the parts, and a forwarded request has the permissions of the client's.
    let is_of_node = request.parts.is_some();
    let referred = request.group.iter().flat_map(referred_topics);
    // A lane takes messages from its base.
    let lanes = request.group.iter().filter_map(|spec| spec.lane.as_ref());
    let bases = lanes.filter(|lane| !lane.base.is_empty());
    let bases = bases.map(|lane| Permission::group(&lane.base, UPDATE));

    let named = topic.chain(group).chain(referred).chain(bases);
    named.chain(is_of_node.then(Permission::super_user)).collect()
}

/// The removal of a binding or a request mode needs no right on its topic.
fn referred_topics(change: &admin::GroupSpec) -> Vec<Permission> {
    let modes = change.request_modes.iter().filter(|(_, mode)| !mode.is_empty());
    let topics = modes.map(|(topic, _)| Permission::topic(topic, REFER));
    topics.chain(bound_topic(&change.attributes)).collect()
}

/// A bound consumer group counts as a reader of the topic, and its lag shows the topic's messages.
fn bound_topic(attributes: &AttributeMap) -> Option<Permission> {
    let topic = attributes.get(BIND_TOPIC).filter(|topic| !topic.is_empty());
    topic.map(|topic| Permission::topic(topic, REFER))
}

/// Reads a consumer group's position in one topic, or with an empty name in all that it consumes.
/// The response for a named topic shows its offsets, even if the consumer group has never read it.
pub(super) fn position(group: &str, topic: &str) -> Vec<Permission> {
    let mut permissions = vec![Permission::group(group, GET)];
    if !topic.is_empty() && owning_group(topic) != Some(group) {
        permissions.push(Permission::topic(topic, REFER));
    }
    permissions
}

pub(super) fn change(change: Option<&Change>) -> Permission {
    match change {
        Some(Change::DeleteTopic(topic)) => Permission::topic(topic, DELETE),
        Some(Change::RetireTopic(retire)) => Permission::topic(&retire.topic, DELETE),
        Some(Change::DeleteGroup(group)) => Permission::group(group, DELETE),
        // A tenant must not lift its own quota.
        Some(Change::PutQuota(_) | Change::PutLiveSetting(_)) | None => Permission::cluster(UPDATE),
    }
}
