//! The permissions that each request needs. docs/operations/security/users.md has the same table.

use prost::Message;
use proto::{
    ConsumerGroup, SendMessageRequest, Topic,
    acl::Actions,
    admin::{self, LimitedKind, change_request::Change, query_messages_request::By},
    users::{self, Permission},
    v2::{self, settings::PubSub},
};

const PUB: Actions = Actions::PUB;
const SUB: Actions = Actions::SUB;
const GET: Actions = Actions::GET;
const UPDATE: Actions = Actions::UPDATE;
const DELETE: Actions = Actions::DELETE;
/// RocketMQ has one request for creating and changing.
const PUT: Actions = Actions::CREATE.or(UPDATE);

/// A request that declares the permissions it needs. Only such a request can be authorized.
pub trait Declared {
    /// The operation's name in the audit log.
    const OPERATION: &'static str;
    /// Whether this is an administrative change: written to the audit log, and subject to
    /// `admin.secret_file`.
    const IS_CHANGE: bool = false;

    /// All of these are required; if there are none, any user may make the request.
    fn permissions(&self) -> Vec<Permission>;
}

macro_rules! declare {
    (changes: $changes:literal, $($request:ty, $name:literal, |$it:pat_param| $permissions:expr;)*) => {$(
        impl Declared for $request {
            const OPERATION: &'static str = $name;
            const IS_CHANGE: bool = $changes;

            fn permissions(&self) -> Vec<Permission> {
                let $it = self;
                Vec::from_iter($permissions)
            }
        }
    )*};
}

// Producers and consumers. A receipt handle, transaction id or recall handle needs no check of its
// own: the leader refuses one that is not of the request's topic and consumer group.
declare! {
    changes: false,
    v2::QueryRouteRequest, "QueryRoute", |r| [topic(r.topic.as_ref(), PUB.or(SUB).or(GET))];
    v2::HeartbeatRequest, "Heartbeat", |r| member_of(r.group.as_ref());
    v2::NotifyClientTerminationRequest, "NotifyClientTermination", |r| member_of(r.group.as_ref());
    v2::Settings, "Telemetry", |r| settings(r);
    SendMessageRequest, "SendMessage", |r| [topic(first_topic(r).as_ref(), PUB)];
    v2::EndTransactionRequest, "EndTransaction", |r| [topic(r.topic.as_ref(), PUB)];
    v2::RecallMessageRequest, "RecallMessage", |r| [topic(r.topic.as_ref(), PUB)];
    v2::QueryAssignmentRequest, "QueryAssignment", |r| consume(r.group.as_ref(), r.topic.as_ref());
    v2::ReceiveMessageRequest, "ReceiveMessage", |r| consume(r.group.as_ref(), of(r.message_queue.as_ref()));
    v2::PullMessageRequest, "PullMessage", |r| consume(r.group.as_ref(), of(r.message_queue.as_ref()));
    v2::AckMessageRequest, "AckMessage", |r| consume(r.group.as_ref(), r.topic.as_ref());
    v2::ChangeInvisibleDurationRequest, "ChangeInvisibleDuration", |r| consume(r.group.as_ref(), r.topic.as_ref());
    v2::ForwardMessageToDeadLetterQueueRequest, "ForwardMessageToDeadLetterQueue",
        |r| consume(r.group.as_ref(), r.topic.as_ref());
    v2::SyncLiteSubscriptionRequest, "SyncLiteSubscription", |r| consume(r.group.as_ref(), r.topic.as_ref());
    v2::UpdateOffsetRequest, "UpdateOffset",
        |r| [group(r.group.as_ref(), SUB.or(UPDATE)), topic(of(r.message_queue.as_ref()), SUB.or(GET))];
    v2::GetOffsetRequest, "GetOffset",
        |r| [group(r.group.as_ref(), SUB.or(GET)), topic(of(r.message_queue.as_ref()), SUB.or(GET))];
    v2::QueryOffsetRequest, "QueryOffset", |r| [topic(of(r.message_queue.as_ref()), SUB.or(GET))];
}

// Administrative reads. The first three are filtered to what the caller may see.
declare! {
    changes: false,
    admin::ListTopicsRequest, "ListTopics", |_| [];
    admin::ListGroupsRequest, "ListGroups", |_| [];
    admin::ListConnectionsRequest, "ListConnections", |_| [];
    admin::ClusterStatusRequest, "ClusterStatus", |_| [];
    admin::DescribeReplicasRequest, "DescribeReplicas", |_| [];
    admin::DescribeTopicRequest, "DescribeTopic", |r| [Permission::topic(&r.topic, GET.or(PUT))];
    admin::ListTimersRequest, "ListTimers", |r| [Permission::topic(&r.topic, GET)];
    admin::QueryMessagesRequest, "QueryMessages", |r| match r.by {
        Some(By::Key(_) | By::MessageId(_)) => [Permission::topic(&r.topic, SUB.or(GET))],
        _ => [Permission::topic(&r.topic, GET)],
    };
    admin::SearchTierRequest, "SearchTier", |r| {
        [Permission::topic(r.query.as_ref().map_or("", |it| &it.topic), SUB.or(GET))]
    };
    admin::TrackMessageRequest, "TrackMessage", |r| [Permission::topic(&r.topic, GET)];
    admin::TrackRetriesRequest, "TrackRetries", |r| [Permission::topic(&r.topic, GET)];
    admin::BrowseMessagesRequest, "BrowseMessages", |r| [Permission::topic(&r.topic, GET)];
    admin::ScanMessagesRequest, "ScanMessages",
        |r| [Permission::topic(r.query.as_ref().map_or("", |it| &it.topic), GET)];
    admin::ReadPendingRequest, "ReadPending", |r| [Permission::topic(&r.topic, GET)];
    // It does no more than a producer.
    admin::ImportMessagesRequest, "ImportMessages", |r| [Permission::topic(&r.topic, PUB)];
    // These two are also filtered.
    admin::ListSpecsRequest, "ListSpecs", |r| {
        let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET.or(PUT)));
        let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET.or(PUT)));
        topic.into_iter().chain(group)
    };
    admin::ListStatsRequest, "ListStats", |r| {
        let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET.or(PUT)));
        let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET));
        let of_cluster = r.with_history && topic.is_none() && group.is_none();
        [topic, group, of_cluster.then(|| Permission::cluster(GET))].into_iter().flatten()
    };
    admin::ListTransactionsRequest, "ListTransactions", |r| match r.topic.as_str() {
        "" => [Permission::cluster(GET)],
        topic => [Permission::topic(topic, GET)],
    };
    admin::GroupProgressRequest, "GroupProgress", |r| [Permission::group(&r.group, GET)];
    admin::ListHandoversRequest, "ListHandovers", |r| match r.group.as_str() {
        "" => [Permission::topic(&r.topic, GET)],
        group => [Permission::group(group, GET)],
    };
    admin::ListInFlightRequest, "ListInFlight", |r| [Permission::group(&r.group, GET)];
    admin::ListAttributesRequest, "ListAttributes", |r| [named(r.kind(), &r.name, GET.or(PUT))];
    admin::ListLiteTopicsRequest, "ListLiteTopics", |r| {
        let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET));
        group.into_iter().chain([Permission::topic(&r.topic, GET)])
    };
    admin::ListQueueConfigsRequest, "ListQueueConfigs",
        |r| (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET.or(PUT).or(DELETE))).into_iter()
            .chain(r.with_subscriptions.then(|| Permission::cluster(GET)));
    admin::ListGroupOptionsRequest, "ListGroupOptions",
        |r| (!r.group.is_empty()).then(|| Permission::group(&r.group, GET.or(PUT)));
    admin::PreviewRetentionRequest, "PreviewRetention", |r| match r.topic.as_str() {
        "" => [Permission::cluster(GET.or(UPDATE))],
        topic => [Permission::topic(topic, GET.or(PUT))],
    };
    admin::ListPendingRequest, "ListPending", |_| [Permission::cluster(GET)];
    // Leaders send it without an operator's token. It does no more than a consumer's first commit.
    admin::AddSubscriptionsRequest, "AddSubscriptions", |_| [Permission::cluster(UPDATE)];
    admin::ListQuotasRequest, "ListQuotas", |_| [Permission::cluster(GET)];
    admin::RaftStatusRequest, "RaftStatus", |_| [Permission::cluster(GET)];
    admin::BrokerStatsRequest, "BrokerStats", |_| [Permission::cluster(GET)];
    admin::GetTrafficRequest, "GetTraffic", |r| match r.kind() {
        admin::get_traffic_request::Kind::SendRate => [Permission::topic(&r.topic, GET.or(PUT))],
        _ => [Permission::cluster(GET)],
    };
    admin::DescribeClientsRequest, "DescribeClients", |r| match r.group.as_str() {
        "" => [Permission::cluster(GET)],
        group => [Permission::group(group, GET)],
    };
    admin::TierStatusRequest, "TierStatus", |_| [Permission::cluster(GET)];
    admin::VerifyTierRequest, "VerifyTier", |_| [Permission::cluster(GET)];
    admin::GetConfigRequest, "GetConfig", |_| [Permission::cluster(GET)];
    admin::DigestRequest, "Digest", |_| [Permission::cluster(GET)];
    users::ListUsersRequest, "ListUsers", |_| [Permission::cluster(GET)];
}

declare! {
    changes: true,
    admin::AlterSpecRequest, "AlterSpec", |r| alter_spec(r);
    admin::ResendMessageRequest, "ResendMessage",
        |r| [Permission::group(&r.group, UPDATE), Permission::topic(&r.topic, SUB.or(GET))];
    admin::PurgeMessagesRequest, "PurgeMessages", |r| [Permission::topic(&r.topic, DELETE)];
    admin::PutTopicRequest, "PutTopic",
        |r| [Permission::topic(r.config.as_ref().map_or("", |config| &config.topic), PUT)];
    admin::UpdateTopicRequest, "UpdateTopic", |r| [Permission::topic(&r.topic, PUT)];
    admin::PutGroupRequest, "PutGroup",
        |r| [Permission::group(r.config.as_ref().map_or("", |config| &config.group), PUT)];
    admin::PutAttributesRequest, "PutAttributes", |r| match &r.attributes {
        Some(attributes) => [named(attributes.kind(), &attributes.name, PUT)],
        None => [Permission::cluster(UPDATE)],
    };
    admin::PutGroupOptionsRequest, "PutGroupOptions", |r| match &r.options {
        Some(it) => [Permission::group(&it.group, if it.deleted { DELETE } else { PUT })],
        None => [Permission::cluster(UPDATE)],
    };
    admin::ChangeRequest, "Change", |r| [change(r.change.as_ref())];
    admin::ResetOffsetsRequest, "ResetOffsets",
        |r| [Permission::group(&r.group, UPDATE), Permission::topic(&r.topic, SUB.or(GET))];
    // Unless it is for one group alone, a redrive publishes to topics that the request does not name.
    admin::RedriveDeadLettersRequest, "RedriveDeadLetters", |r| match r.only_group.as_str() {
        "" => vec![Permission::group(&r.group, UPDATE), Permission::cluster(UPDATE)],
        group => vec![Permission::group(group, UPDATE)],
    };
    admin::ReleaseHandoverRequest, "ReleaseHandover", |r| [Permission::group(&r.group, UPDATE)];
    admin::ResendDeadLettersRequest, "ResendDeadLetters", |r| [Permission::group(&r.group, UPDATE)];
    admin::ResolveTransactionRequest, "ResolveTransaction", |_| [Permission::cluster(UPDATE)];
    admin::TransferLeaderRequest, "TransferLeader", |_| [Permission::cluster(UPDATE)];
    admin::ChangeMembershipRequest, "ChangeMembership", |_| [Permission::cluster(UPDATE)];
    admin::DrainRequest, "Drain", |_| [Permission::cluster(UPDATE)];
    admin::MakeSnapshotRequest, "MakeSnapshot", |_| [Permission::cluster(UPDATE)];
    admin::SkipTierObjectRequest, "SkipTierObject", |_| [Permission::cluster(UPDATE)];
    admin::AdoptTierObjectsRequest, "AdoptTierObjects", |_| [Permission::cluster(UPDATE)];
    users::ChangeUserRequest, "ChangeUser", |_| [Permission::super_user()];
}

/// A permission on a topic or a consumer group; for other kinds, on the cluster.
fn named(kind: LimitedKind, name: &str, actions: Actions) -> Permission {
    match kind {
        LimitedKind::Topic => Permission::topic(name, actions),
        LimitedKind::Group => Permission::group(name, actions),
        LimitedKind::Client | LimitedKind::Unspecified => Permission::cluster(actions),
    }
}

/// Those of the released RPCs that change the same parts.
fn alter_spec(request: &admin::AlterSpecRequest) -> Vec<Permission> {
    let topic = request.topic.iter().map(|it| {
        let has_retention = it.retention_ms.is_some() || it.retention_bytes.is_some();
        Permission::topic(&it.topic, if has_retention { UPDATE } else { PUT })
    });
    let group = request
        .group
        .iter()
        .map(|it| Permission::group(&it.group, if it.enabled.is_some() { UPDATE } else { PUT }));
    // Only nodes send parts, and a forwarded request has the permissions of the client's.
    let parts = request.parts.iter().map(|_| Permission::super_user());
    topic.chain(group).chain(parts).collect()
}

fn change(change: Option<&Change>) -> Permission {
    match change {
        Some(Change::DeleteTopic(topic)) => Permission::topic(topic, DELETE),
        Some(Change::RetireTopic(retire)) => Permission::topic(&retire.topic, DELETE),
        Some(Change::PutRetention(retention)) => Permission::topic(&retention.topic, UPDATE),
        Some(Change::DeleteGroup(group)) => Permission::group(group, DELETE),
        Some(Change::SwitchGroup(switch)) => Permission::group(&switch.group, UPDATE),
        // A tenant must not lift its own quota.
        Some(Change::PutQuota(_) | Change::PutLiveSetting(_)) | None => Permission::cluster(UPDATE),
    }
}

fn settings(settings: &v2::Settings) -> Vec<Permission> {
    match &settings.pub_sub {
        Some(PubSub::Publishing(sends)) => {
            sends.topics.iter().map(|name| topic(Some(name), PUB)).collect()
        }
        Some(PubSub::Subscription(reads)) => {
            let topics = reads.subscriptions.iter().map(|entry| topic(entry.topic.as_ref(), SUB));
            topics.chain(member_of(reads.group.as_ref())).collect()
        }
        None => Vec::new(),
    }
}

/// The leader refuses a send whose messages are not all of one topic.
fn first_topic(request: &SendMessageRequest) -> Option<v2::Resource> {
    /// `v2.Message` without the other fields.
    #[derive(Message)]
    struct TopicOnly {
        #[prost(message, optional, tag = "1")]
        topic: Option<v2::Resource>,
    }
    TopicOnly::decode(request.messages.first()?.clone()).ok()?.topic
}

fn consume(of_group: Option<&v2::Resource>, of_topic: Option<&v2::Resource>) -> [Permission; 2] {
    [group(of_group, SUB), topic(of_topic, SUB)]
}

/// Producers name no group, or an empty one.
fn member_of(name: Option<&v2::Resource>) -> Option<Permission> {
    name.filter(|name| !name.name.is_empty()).map(|name| group(Some(name), SUB))
}

fn of(queue: Option<&v2::MessageQueue>) -> Option<&v2::Resource> {
    queue?.topic.as_ref()
}

fn topic(name: Option<&v2::Resource>, actions: Actions) -> Permission {
    Permission::topic(
        Topic::from_resource(name).map_or_else(|_| raw(name), |name| name.as_str().to_owned()),
        actions,
    )
}

fn group(name: Option<&v2::Resource>, actions: Actions) -> Permission {
    let full = ConsumerGroup::from_resource(name);
    Permission::group(full.map_or_else(|_| raw(name), |name| name.as_str().to_owned()), actions)
}

/// An invalid name, which is refused later even if a policy matches it.
fn raw(name: Option<&v2::Resource>) -> String {
    name.map(|name| name.name.clone()).unwrap_or_default()
}
