//! The action and the resource of each admin request that changes something.

use proto::{
    TransactionId,
    admin::{self, LimitedKind, change_membership_request::Change as Membership, change_request},
};

/// Where the old and new values of a change come from.
pub(super) enum Subject {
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

pub(super) struct Change {
    pub(super) action: &'static str,
    pub(super) subject: Subject,
    /// The type of the resource.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The broker groups that it is limited to; empty for all.
    pub(super) brokers: Vec<String>,
}

impl Change {
    fn new(action: &'static str, subject: Subject, kind: &'static str, name: &str) -> Self {
        Self { action, subject, kind, name: name.to_owned(), brokers: Vec::new() }
    }

    fn topic(action: &'static str, name: &str) -> Self {
        Self::new(action, Subject::Topic, "Topic", name)
    }

    fn group(action: &'static str, subject: Subject, name: &str) -> Self {
        Self::new(action, subject, "Group", name)
    }

    fn broker(action: &'static str, subject: Subject, name: &str) -> Self {
        Self::new(action, subject, "Broker", name).only_at(name)
    }

    fn only_at(mut self, broker: &str) -> Self {
        self.brokers.extend((!broker.is_empty()).then(|| broker.to_owned()));
        self
    }
}

impl From<Change> for Vec<Change> {
    fn from(change: Change) -> Self {
        vec![change]
    }
}

/// Defines a function for each row, and the macro `if_audited`.
macro_rules! changes {
    ($d:tt $($rpc:ident($it:ident: $request:ident) => $change:expr;)*) => {
        $(pub(super) fn $rpc($it: &admin::$request) -> Vec<Change> { $change.into() })*

        /// Expands to the first block for an RPC that has a row, and else to the second.
        macro_rules! if_audited {
            $(($rpc $d yes:block else $d no:block) => { $d yes };)*
            ($d other:ident $d yes:block else $d no:block) => { $d no };
        }
        pub(super) use if_audited;
    };
}

changes! { $
    alter_spec(r: AlterSpecRequest) => {
        let topic = r.topic.iter().flat_map(topic_changes);
        let changes = topic.chain(r.group.iter().flat_map(group_changes));
        changes.filter(|_| !r.dry_run).collect::<Vec<_>>()
    };
    resend_message(r: ResendMessageRequest) => Change::group("ResendMessage", Subject::Task, &r.group);
    release_handover(r: ReleaseHandoverRequest) =>
        Change::group("ReleaseHandover", Subject::Task, &r.group);
    purge_messages(r: PurgeMessagesRequest) => {
        let change = Change::new("PurgeMessages", Subject::Task, "Topic", &r.topic);
        Vec::from_iter(Some(change).filter(|_| !r.dry_run))
    };
    put_topic(r: PutTopicRequest) =>
        Change::topic("PutTopic", r.config.as_ref().map_or("", |it| &it.topic));
    update_topic(r: UpdateTopicRequest) => Change::topic("UpdateTopic", &r.topic);
    put_group(r: PutGroupRequest) =>
        Change::group("PutGroup", Subject::Group, r.config.as_ref().map_or("", |it| &it.group));
    put_group_options(r: PutGroupOptionsRequest) => {
        let name = r.options.as_ref().map_or("", |it| &it.group);
        Change::group("PutGroupOptions", Subject::GroupOptions, name)
    };
    put_attributes(r: PutAttributesRequest) => {
        let it = r.attributes.clone().unwrap_or_default();
        Change::new("PutAttributes", Subject::Attributes(it.kind()), kind(it.kind()), &it.name)
    };
    change(r: ChangeRequest) => one_change(r.change.as_ref());
    reset_offsets(r: ResetOffsetsRequest) => Change::group("ResetOffsets", Subject::Offsets, &r.group);
    add_subscriptions(r: AddSubscriptionsRequest) =>
        Change::broker("AddSubscriptions", Subject::Task, &r.broker_name);
    redrive_dead_letters(r: RedriveDeadLettersRequest) => {
        let name = if r.only_group.is_empty() { &r.group } else { &r.only_group };
        Change::group("RedriveDeadLetters", Subject::Task, name)
    };
    resend_dead_letters(r: ResendDeadLettersRequest) =>
        Change::group("ResendDeadLetters", Subject::Task, &r.group);
    resolve_transaction(r: ResolveTransactionRequest) => {
        let action = if r.commit { "CommitTransaction" } else { "RollBackTransaction" };
        let id = r.transaction_id.parse::<TransactionId>();
        Change::new(action, Subject::Transaction, "Transaction", &r.transaction_id)
            .only_at(id.as_ref().map_or("", |id| id.broker.as_str()))
    };
    transfer_leader(r: TransferLeaderRequest) =>
        Change::broker("TransferLeader", Subject::Leader, &r.broker_name);
    change_membership(r: ChangeMembershipRequest) =>
        Change::broker(membership_action(r.change.as_ref()), Subject::Members, &r.broker_name);
    drain(r: DrainRequest) =>
        Change::broker("Drain", Subject::Drain { node_id: r.node_id, on: r.on }, &r.broker_name);
    make_snapshot(r: MakeSnapshotRequest) => Change::broker("MakeSnapshot", Subject::Task, &r.broker_name);
    skip_tier_object(r: SkipTierObjectRequest) =>
        Change::broker("SkipTierObject", Subject::Task, &r.broker_name);
    adopt_tier_objects(r: AdoptTierObjectsRequest) =>
        Change::broker("AdoptTierObjects", Subject::Task, &r.broker_name);
}

/// Each part has the action of the released RPC that changes it, on which alerts may depend.
fn topic_changes(spec: &admin::TopicSpec) -> Vec<Change> {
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

fn group_changes(spec: &admin::GroupSpec) -> Vec<Change> {
    let flags = [spec.broadcast_disabled, spec.retries_disabled, spec.notify_disabled];
    let has_options = flags.iter().any(Option::is_some)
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

fn one_change(change: Option<&change_request::Change>) -> Change {
    use change_request::Change::{
        DeleteGroup, DeleteTopic, PutLiveSetting, PutQuota, PutRetention, RetireTopic, SwitchGroup,
    };
    match change {
        Some(DeleteTopic(topic)) => Change::topic("DeleteTopic", topic),
        Some(RetireTopic(it)) => Change::topic("RetireTopic", &it.topic),
        Some(PutRetention(it)) => Change::topic("PutRetention", &it.topic),
        Some(DeleteGroup(group)) => Change::group("DeleteGroup", Subject::Group, group),
        Some(SwitchGroup(it)) => Change::group("SwitchGroup", Subject::Group, &it.group),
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

fn membership_action(change: Option<&Membership>) -> &'static str {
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

fn kind(kind: LimitedKind) -> &'static str {
    match kind {
        LimitedKind::Topic => "Topic",
        LimitedKind::Group => "Group",
        LimitedKind::Client => "Client",
        LimitedKind::Unspecified => "Cluster",
    }
}
