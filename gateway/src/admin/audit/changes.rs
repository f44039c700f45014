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

/// Defines a function for each row, and the macro `if_audited`.
macro_rules! changes {
    ($d:tt $($rpc:ident($it:ident: $request:ident) => $change:expr;)*) => {
        $(pub(super) fn $rpc($it: &admin::$request) -> Change { $change })*

        /// Expands to the first block for an RPC that has a row, and else to the second.
        macro_rules! if_audited {
            $(($rpc $d yes:block else $d no:block) => { $d yes };)*
            ($d other:ident $d yes:block else $d no:block) => { $d no };
        }
        pub(super) use if_audited;
    };
}

changes! { $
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
