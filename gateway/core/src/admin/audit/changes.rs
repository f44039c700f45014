//! The action and the resource of an administrative change.

use proto::admin::{
    self, LimitedKind, change_membership_request::Change as Membership, change_request,
};

/// Where the old and new values of a change come from.
pub(in crate::admin) enum Subject {
    Topic,
    Group,
    GroupOptions,
    Attributes(LimitedKind),
    Quota(LimitedKind),
    Setting,
    Transaction,
    Members,
    Leader,
    Drain {
        node_id: u64,
        on: bool,
    },
    /// The response has both.
    Offsets,
    /// It replaces no value. The response is logged instead.
    Task,
}

pub(in crate::admin) struct Change {
    pub(super) action: &'static str,
    pub(super) subject: Subject,
    /// The type of the resource.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The broker groups that it is limited to; empty for all.
    pub(super) brokers: Vec<String>,
}

impl Change {
    pub(in crate::admin) fn new(
        action: &'static str,
        subject: Subject,
        kind: &'static str,
        name: &str,
    ) -> Self {
        Self { action, subject, kind, name: name.to_owned(), brokers: Vec::new() }
    }

    pub(in crate::admin) fn topic(action: &'static str, name: &str) -> Self {
        Self::new(action, Subject::Topic, "Topic", name)
    }

    pub(in crate::admin) fn group(action: &'static str, subject: Subject, name: &str) -> Self {
        Self::new(action, subject, "Group", name)
    }

    pub(in crate::admin) fn broker(action: &'static str, subject: Subject, name: &str) -> Self {
        Self::new(action, subject, "Broker", name).only_at(name)
    }

    pub(in crate::admin) fn only_at(mut self, broker: &str) -> Self {
        self.brokers.extend((!broker.is_empty()).then(|| broker.to_owned()));
        self
    }
}

impl From<Change> for Vec<Change> {
    fn from(change: Change) -> Self {
        vec![change]
    }
}

/// Each part has an action of its own, on which alerts may depend.
pub(in crate::admin) fn topic_changes(spec: &admin::TopicSpec) -> Vec<Change> {
    let name = &spec.topic;
    let mut changes = Vec::new();
    if !spec.attributes.is_empty() {
        let subject = Subject::Attributes(LimitedKind::Topic);
        changes.push(Change::new("PutAttributes", subject, "Topic", name));
    }
    if spec.retention_ms.is_some() || spec.retention_bytes.is_some() {
        changes.push(Change::topic("PutRetention", name));
    }
    let has_route =
        !spec.hosts.is_empty() || !spec.accepts.is_empty() || spec.names_deduplication();
    if changes.is_empty() || has_route {
        changes.insert(0, Change::topic("UpdateTopic", name));
    }
    changes
}

pub(in crate::admin) fn group_changes(spec: &admin::GroupSpec) -> Vec<Change> {
    let flags =
        [spec.broadcast_disabled, spec.retries_disabled, spec.notify_disabled, spec.expire_unread];
    let has_options = flags.iter().any(Option::is_some)
        || spec.ignore_order()
        || spec.lane.is_some()
        || spec.informational.is_some()
        || !spec.request_modes.is_empty();
    let has_attributes = !spec.attributes.is_empty();
    let has_config = spec.fifo.is_some() || spec.max_attempts.is_some() || spec.backoff.is_some();
    let has_others = has_options || has_attributes || spec.enabled.is_some();
    let parts = [
        (has_options, "PutGroupOptions", Subject::GroupOptions),
        (has_config || !has_others, "PutGroup", Subject::Group),
        (has_attributes, "PutAttributes", Subject::Attributes(LimitedKind::Group)),
        (spec.enabled.is_some(), "SwitchGroup", Subject::Group),
    ];
    let named = parts.into_iter().filter(|(is_named, ..)| *is_named);
    named.map(|(_, action, subject)| Change::group(action, subject, &spec.group)).collect()
}

pub(in crate::admin) fn one_change(change: Option<&change_request::Change>) -> Change {
    use change_request::Change::{DeleteGroup, DeleteTopic, PutLiveSetting, PutQuota, RetireTopic};
    match change {
        Some(DeleteTopic(topic)) => Change::topic("DeleteTopic", topic),
        Some(RetireTopic(it)) => Change::topic("RetireTopic", &it.topic),
        Some(DeleteGroup(group)) => Change::group("DeleteGroup", Subject::Group, group),
        Some(PutQuota(it)) => {
            Change::new("PutQuota", Subject::Quota(it.kind()), kind(it.kind()), &it.name)
        }
        Some(PutLiveSetting(it)) => {
            Change::new("PutLiveSetting", Subject::Setting, "Setting", &it.key)
                .only_at(&it.broker_name)
        }
        None => Change::new("Change", Subject::Task, "Cluster", ""),
    }
}

pub(in crate::admin) fn membership_action(change: Option<&Membership>) -> &'static str {
    match change {
        Some(Membership::AddLearner(_)) => "AddLearner",
        Some(Membership::Promote(_)) => "Promote",
        Some(Membership::Demote(_)) => "Demote",
        Some(Membership::Remove(_)) => "RemovePeer",
        Some(Membership::Replace(_)) => "ReplacePeer",
        Some(Membership::Update(_)) => "UpdatePeer",
        None => "ChangeMembership",
    }
}

pub(in crate::admin) fn kind(kind: LimitedKind) -> &'static str {
    match kind {
        LimitedKind::Topic => "Topic",
        LimitedKind::Group => "Group",
        LimitedKind::Client => "Client",
        LimitedKind::User => "User",
        LimitedKind::Unspecified => "Cluster",
    }
}
