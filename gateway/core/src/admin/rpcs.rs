//! The declarations of the admin RPCs: permissions, audit, limits, retries, cost and routing.
//!
//! [`declare`] explains the keys. The manual repeats the permissions and the size limits.

use proto::{
    TransactionId,
    admin::{
        self, change_membership_request::Change as Membership, get_traffic_request::Kind,
        query_messages_request::By,
    },
    import,
    users::Permission,
};

use super::{
    AdminFanout,
    audit::changes::{self, Change, Subject},
    declaration::declare,
    fanout::STORE_TIMEOUT,
    filters,
    operations::kinds::Declaration,
    own_group,
    permissions::{self, DELETE, GET, PUB, PUT, SUB, UPDATE},
};
use crate::auth::limit::{Limit, MIB};

// Specifications and settings.
declare! {
    AlterSpec {
        permissions: |r| permissions::alter_spec(r),
        audit: |r| {
            let topic = r.topic.iter().flat_map(changes::topic_changes);
            let changes = topic.chain(r.group.iter().flat_map(changes::group_changes));
            changes.filter(|_| !r.dry_run).collect::<Vec<_>>()
        },
        limit: Limit::LARGE,
        route: custom(AdminFanout::alter),
    }
    ListSpecs {
        permissions: |r| {
            let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET.or(PUT)));
            let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET.or(PUT)));
            topic.into_iter().chain(group)
        },
        filter: filters::specs,
        lists_all: |r| {
            let is_unnamed = r.topic.is_empty() && r.group.is_empty();
            is_unnamed || r.all_topics || r.all_groups || r.with_lagging
        },
        route: custom(AdminFanout::specs),
    }
    ListAttributes {
        permissions: |r| [permissions::named(r.kind(), &r.name, GET.or(PUT))],
        lists_all: |r| r.kind() == admin::LimitedKind::Unspecified,
        route: custom(AdminFanout::attributes),
    }
    Change {
        permissions: |r| [permissions::change(r.change.as_ref())],
        audit: |r| changes::one_change(r.change.as_ref()),
        route: custom(AdminFanout::apply_change),
    }
    ListQuotas {
        permissions: |_| [Permission::cluster(GET)],
        lists_all: |_| true,
        route: custom(AdminFanout::list_quotas),
    }
}

// Topics.
declare! {
    PutTopic {
        permissions: |r| {
            [Permission::topic(r.config.as_ref().map_or("", |config| &config.topic), PUT)]
        },
        audit: |r| Change::topic("PutTopic", r.config.as_ref().map_or("", |config| &config.topic)),
        limit: Limit::LARGE,
        // A retry would be refused for the topic that the first attempt created.
        is_idempotent: |r| !r.create_only,
        route: custom(AdminFanout::put),
    }
    UpdateTopic {
        permissions: |r| {
            let expires_unread = r.options.as_ref().is_some_and(admin::TopicOptions::expire_unread);
            [Permission::topic(&r.topic, if expires_unread { UPDATE } else { PUT })]
        },
        audit: |r| Change::topic("UpdateTopic", &r.topic),
        limit: Limit::LARGE,
        is_idempotent: |r| !r.route.as_ref().is_some_and(|route| route.create_only),
        route: custom(AdminFanout::update),
    }
    ListTopics {
        permissions: |_| [],
        filter: filters::topics,
        lists_all: |_| true,
        route: custom(AdminFanout::list_topics),
    }
    DescribeTopic {
        permissions: |r| [Permission::topic(&r.topic, GET.or(PUT))],
        route: custom(AdminFanout::describe_topic),
    }
    ListQueueConfigs {
        permissions: |r| {
            let actions = GET.or(PUT).or(DELETE);
            let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, actions));
            topic.into_iter().chain(r.with_subscriptions.then(|| Permission::cluster(GET)))
        },
        filter: filters::queue_configs,
        lists_all: |r| r.topic.is_empty(),
        route: custom(AdminFanout::queue_configs),
    }
    ListLiteTopics {
        permissions: |r| {
            let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET));
            group.into_iter().chain([Permission::topic(&r.topic, GET)])
        },
        route: custom(AdminFanout::lite_topics),
    }
    PreviewRetention {
        permissions: |r| match r.topic.as_str() {
            "" => [Permission::cluster(GET.or(UPDATE))],
            topic => [Permission::topic(topic, GET.or(PUT))],
        },
        lists_all: |r| r.topic.is_empty(),
        route: custom(AdminFanout::expiring),
    }
    PreviewDeletion {
        permissions: |r| match r.group.as_str() {
            "" => [Permission::topic(&r.topic, GET.or(PUT).or(DELETE))],
            group => [Permission::group(group, GET.or(DELETE))],
        },
        filter: filters::deletion_counts,
        route: custom(AdminFanout::deletion_counts),
    }
}

// Consumer groups.
declare! {
    ListGroups {
        permissions: |_| [],
        filter: filters::groups,
        lists_all: |_| true,
        route: custom(AdminFanout::list_groups),
    }
    PutGroupOptions {
        permissions: |r| {
            [Permission::group(r.options.as_ref().map_or("", |options| &options.group), DELETE)]
        },
        audit: |r| {
            let name = r.options.as_ref().map_or("", |options| &options.group);
            Change::group("PutGroupOptions", Subject::GroupOptions, name)
        },
        route: custom(AdminFanout::delete_group_settings),
    }
    ListGroupOptions {
        permissions: |r| (!r.group.is_empty()).then(|| Permission::group(&r.group, GET.or(PUT))),
        filter: filters::group_options,
        lists_all: |r| r.group.is_empty(),
        route: custom(AdminFanout::group_options),
    }
    AddSubscriptions {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| Change::broker("AddSubscriptions", Subject::Task, &r.broker_name),
        // Leaders send it without one. It does no more than a consumer's first commit.
        needs_operator_token: false,
        limit: Limit::LARGE,
        route: custom(AdminFanout::add_subscriptions),
    }
    ListSubscriptions {
        permissions: |r| {
            let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET));
            let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET));
            topic.into_iter().chain(group)
        },
        filter: filters::subscriptions,
        route: custom(AdminFanout::subscriptions),
    }
    GroupProgress {
        permissions: |r| permissions::position(&r.group, &r.topic),
        route: custom(AdminFanout::progress),
    }
    ListInFlight {
        permissions: |r| [Permission::group(&r.group, GET)],
        route: custom(AdminFanout::in_flight),
    }
    ListHandovers {
        permissions: |r| match r.group.as_str() {
            "" => vec![Permission::topic(&r.topic, GET)],
            group => permissions::position(group, &r.topic),
        },
        filter: filters::handovers,
        route: custom(AdminFanout::handovers),
    }
}

// Operations. `operations/kinds.rs` declares each of them.
declare! {
    PlanOperation {
        permissions: |r| Declaration::of(r.operation.as_ref()).permissions(r.is_dry_run),
        filter: filters::plan,
        lists_all: |r| Declaration::of(r.operation.as_ref()).lists_all,
        route: custom(AdminFanout::plan),
    }
    ApplyOperation {
        permissions: |r| Declaration::of(r.operation.as_ref()).permissions(false),
        filter: filters::applied,
        audit: |r| Declaration::of(r.operation.as_ref()).into_change(),
        is_idempotent: |r| r.is_idempotent(),
        lists_all: |r| Declaration::of(r.operation.as_ref()).lists_all,
        route: custom(AdminFanout::apply),
    }
}

// Messages.
declare! {
    QueryMessages {
        permissions: |r| match r.by {
            Some(By::Key(_) | By::MessageId(_)) => [Permission::topic(&r.topic, SUB.or(GET))],
            _ => [Permission::topic(&r.topic, GET)],
        },
        route: custom(AdminFanout::query_leaders),
        route_at_broker: own_group::query_messages,
    }
    ScanMessages {
        permissions: |r| {
            [Permission::topic(r.query.as_ref().map_or("", |query| &query.topic), GET)]
        },
        filter: filters::scanned,
        route: custom(AdminFanout::scan),
    }
    TrackMessage {
        permissions: |r| [Permission::topic(&r.topic, GET)],
        filter: filters::tracks,
        route: custom(AdminFanout::track),
    }
    TrackRetries {
        permissions: |r| [Permission::topic(&r.topic, GET)],
        filter: filters::retry_tracks,
        route: leader(|r| &r.broker_name),
    }
    QueryTraces {
        permissions: |r| [Permission::topic(&r.topic, GET)],
        filter: filters::traces,
        route: custom(AdminFanout::traces),
    }
    ImportMessages {
        // It does no more than a producer.
        permissions: |r| [Permission::topic(&r.topic, PUB)],
        limit: Limit { bytes: 24 * MIB, entries: 4 * import::MESSAGES },
        route: custom(AdminFanout::import),
    }
    ListTimers {
        permissions: |r| [Permission::topic(&r.topic, GET)],
        // The timers of all topics are stored together, by due time.
        lists_all: |_| true,
        route: custom(AdminFanout::timers),
    }
    ListTransactions {
        permissions: |r| match r.topic.as_str() {
            "" => [Permission::cluster(GET)],
            topic => [Permission::topic(topic, GET)],
        },
        lists_all: |r| r.topic.is_empty(),
        route: custom(AdminFanout::transactions),
    }
    ResolveTransaction {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| {
            let action = if r.commit { "CommitTransaction" } else { "RollBackTransaction" };
            let id = r.transaction_id.parse::<TransactionId>();
            Change::new(action, Subject::Transaction, "Transaction", &r.transaction_id)
                .only_at(id.as_ref().map_or("", |id| id.broker.as_str()))
        },
        route: custom(AdminFanout::resolve_transaction),
    }
    ListPending {
        permissions: |_| [Permission::cluster(GET)],
        lists_all: |_| true,
        route: custom(AdminFanout::pending),
    }
    ReadPending {
        permissions: |r| [Permission::topic(&r.topic, GET)],
        limit: Limit { bytes: MIB / 2, entries: 4096 },
        route: leader(|r| &r.broker_name),
    }
}

// Clients and statistics.
declare! {
    ListConnections {
        permissions: |_| [],
        filter: filters::connections,
        lists_all: |_| true,
        route: custom(AdminFanout::list_connections),
    }
    DescribeClients {
        permissions: |r| match r.group.as_str() {
            "" => [Permission::cluster(GET)],
            group => [Permission::group(group, GET)],
        },
        lists_all: |r| r.group.is_empty(),
        route: leader(|r| &r.broker_name),
    }
    ListStats {
        permissions: |r| {
            let topic = (!r.topic.is_empty()).then(|| Permission::topic(&r.topic, GET.or(PUT)));
            let group = (!r.group.is_empty()).then(|| Permission::group(&r.group, GET));
            let of_cluster = r.with_history && topic.is_none() && group.is_none();
            [topic, group, of_cluster.then(|| Permission::cluster(GET))].into_iter().flatten()
        },
        filter: filters::stats,
        lists_all: |r| r.topic.is_empty() && (r.with_topics || (r.with_groups && r.group.is_empty())),
        route: custom(AdminFanout::stats),
    }
    GetTraffic {
        permissions: |r| match r.kind() {
            Kind::SendRate => [Permission::topic(&r.topic, GET.or(PUT))],
            _ => [Permission::cluster(GET)],
        },
        lists_all: |r| r.kind() == Kind::Runtime,
        route: leader(|r| &r.broker_name),
    }
}

// Broker groups and their replicas.
declare! {
    ClusterStatus {
        permissions: |_| [],
        route: custom(AdminFanout::cluster_status),
        route_at_broker: own_group::cluster_status,
    }
    RaftStatus {
        permissions: |_| [Permission::cluster(GET)],
        route: custom(AdminFanout::raft_status_of),
    }
    DescribeReplicas {
        permissions: |_| [],
        filter: filters::replicas,
        route: custom(AdminFanout::compare_replicas),
    }
    TransferLeader {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| Change::broker("TransferLeader", Subject::Leader, &r.broker_name),
        // A second attempt would depose the new leader.
        is_idempotent: |_| false,
        // The leader first records the traffic of all tenants.
        lists_all: |_| true,
        route: custom(AdminFanout::transfer_leader),
    }
    ChangeMembership {
        permissions: |_| [Permission::cluster(UPDATE)],
        // The leader replicates the users to the address that these name.
        reveals_keys: |r| {
            matches!(r.change, Some(Membership::AddLearner(_) | Membership::Update(_)))
        },
        audit: |r| {
            let action = changes::membership_action(r.change.as_ref());
            Change::broker(action, Subject::Members, &r.broker_name)
        },
        route: custom(AdminFanout::change_members),
    }
    Drain {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| {
            Change::broker("Drain", Subject::Drain { node_id: r.node_id, on: r.on }, &r.broker_name)
        },
        // As a transfer of leadership does.
        lists_all: |_| true,
        route: this_node("this node is not a leader; send the request to the broker"),
    }
    MakeSnapshot {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| Change::broker("MakeSnapshot", Subject::Task, &r.broker_name),
        route: this_node("this node has no state; send the request to the broker"),
    }
    BrokerStats {
        permissions: |_| [Permission::cluster(GET)],
        lists_all: |_| true,
        route: this_node("this node is not a broker; send the request to the broker"),
    }
    GetConfig {
        permissions: |_| [Permission::cluster(GET)],
        route: this_node("this node is not a broker; send the request to the broker"),
    }
    Digest {
        permissions: |_| [Permission::cluster(GET)],
        lists_all: |_| true,
        route: this_node("this node has no state; send the request to a broker"),
    }
}

// Tiered storage.
declare! {
    TierStatus {
        permissions: |_| [Permission::cluster(GET)],
        lists_all: |r| r.topic.is_empty(),
        route: leader(|r| &r.broker_name),
    }
    SearchTier {
        permissions: |r| {
            [Permission::topic(r.query.as_ref().map_or("", |query| &query.topic), SUB.or(GET))]
        },
        route: leader(|r| r.query.as_ref().map_or("", |query| &query.broker_name)),
    }
    VerifyTier {
        permissions: |_| [Permission::cluster(GET)],
        timeout: STORE_TIMEOUT,
        route: leader(|r| &r.broker_name),
    }
    SkipTierObject {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| Change::broker("SkipTierObject", Subject::Task, &r.broker_name),
        timeout: STORE_TIMEOUT,
        route: leader(|r| &r.broker_name),
    }
    AdoptTierObjects {
        permissions: |_| [Permission::cluster(UPDATE)],
        audit: |r| Change::broker("AdoptTierObjects", Subject::Task, &r.broker_name),
        timeout: STORE_TIMEOUT,
        route: leader(|r| &r.broker_name),
    }
}
