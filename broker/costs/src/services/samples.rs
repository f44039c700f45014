//! The calls that are measured: at least one of each admin RPC, and one of each of its forms.

use bytes::Bytes;
use proto::admin::change_request::Change;
use proto::admin::get_traffic_request::Kind;
use proto::admin::operation::Kind as Operation;
use proto::admin::query_messages_request::By;
use proto::admin::reset_offsets::To;
use proto::admin::{self, LimitedKind, change_membership_request};
use proto::clock::wall_now;
use proto::{TransactionId, v2};

use super::calls::Call;
use super::population::plain_name;
use crate::operations::Broker;
use crate::tenant;

const BROKER: &str = "broker-a";
const DAY_MS: u64 = 24 * 3_600_000;

/// A message of `admin.proto`, also a non-exhaustive one, with defaults for the other fields.
macro_rules! message {
    ($name:ident) => {
        admin::$name::default()
    };
    ($name:ident { $($field:ident: $value:expr),+ $(,)? }) => {{
        let mut message = admin::$name::default();
        $(message.$field = $value.into();)+
        message
    }};
}

macro_rules! calls {
    ($($name:ident $({ $($fields:tt)+ })?),+ $(,)?) => {
        vec![$(Call::from(message!($name $({ $($fields)+ })?))),+]
    };
}

/// The calls for one tenant, in an order in which they succeed.
pub(super) fn calls(broker: &Broker, tenant: &str) -> Vec<Call> {
    let plain = plain_name(tenant);
    let parts = [
        listings(),
        node_calls(),
        reads(tenant),
        reads(&plain),
        message_reads(tenant),
        message_changes(broker, tenant, &plain),
        operations(tenant, &plain),
        setting_changes(&plain),
        planned_and_applied([forget_new_topic(&plain)]),
        deletions(tenant, &plain),
    ];
    parts.into_iter().flatten().collect()
}

fn listings() -> Vec<Call> {
    let shorter = message!(LiveSetting { key: "log.retention_time", value: "1h".to_owned() });
    calls![
        ListTopicsRequest,
        ListGroupsRequest,
        ListQuotasRequest,
        ListConnectionsRequest,
        ListAttributesRequest,
        ListGroupOptionsRequest,
        ListTransactionsRequest,
        ListTransactionsRequest { parked_only: true },
        ListPendingRequest { broker_name: BROKER },
        ListSpecsRequest,
        ListSpecsRequest { all_topics: true, all_groups: true },
        ListQueueConfigsRequest { with_subscriptions: true },
        ListStatsRequest { with_topics: true, with_groups: true },
        PreviewRetentionRequest { setting: shorter },
        DescribeClientsRequest { broker_name: BROKER },
        GetTrafficRequest { broker_name: BROKER },
        TierStatusRequest,
        BrokerStatsRequest,
        DigestRequest,
    ]
}

fn node_calls() -> Vec<Call> {
    let promotion = change_membership_request::Change::Promote(2);
    calls![
        ClusterStatusRequest,
        RaftStatusRequest { broker_name: BROKER },
        DescribeReplicasRequest,
        GetConfigRequest,
        ListStatsRequest { with_history: true },
        GetTrafficRequest { broker_name: BROKER, kind: Kind::AllSent },
        MakeSnapshotRequest { broker_name: BROKER, node_id: 1_u64 },
        DrainRequest { broker_name: BROKER, node_id: 1_u64 },
        TransferLeaderRequest { broker_name: BROKER, node_id: 2_u64 },
        ChangeMembershipRequest { broker_name: BROKER, change: promotion },
        VerifyTierRequest,
        SkipTierObjectRequest { name: "no-such-object" },
        AdoptTierObjectsRequest,
    ]
}

/// For the topic and the consumer group of this name.
fn reads(name: &str) -> Vec<Call> {
    let one_day = message!(PreviewRetentionRequest { topic: name, ms: DAY_MS, bytes: 1_u64 });
    calls![
        DescribeTopicRequest { topic: name },
        ListSpecsRequest { topic: name, group: name },
        ListAttributesRequest { kind: LimitedKind::Topic, name: name },
        ListAttributesRequest { kind: LimitedKind::Group, name: name },
        ListQueueConfigsRequest { topic: name, with_subscriptions: true },
        ListGroupOptionsRequest { group: name },
        ListSubscriptionsRequest { topic: name },
        ListSubscriptionsRequest { group: name },
        ListHandoversRequest { topic: name },
        ListHandoversRequest { group: name },
        ListInFlightRequest { group: name },
        ListTransactionsRequest { topic: name },
        ListStatsRequest { topic: name, with_topics: true, with_groups: true, with_history: true },
        ListStatsRequest { group: name, with_groups: true, with_history: true },
        GroupProgressRequest { group: name },
        GroupProgressRequest { group: name, topic: name },
        DescribeClientsRequest { broker_name: BROKER, group: name },
        GetTrafficRequest { broker_name: BROKER, kind: Kind::Delivered, topic: name, group: name },
        PreviewRetentionRequest { topic: name, ms: DAY_MS, bytes: 1_u64 },
        PreviewDeletionRequest { topic: name },
        PreviewDeletionRequest { group: name },
        PreviewDeletionRequest { topic: name, limits: one_day },
        TrackMessageRequest { topic: name, broker_name: BROKER },
        TrackRetriesRequest { topic: name, broker_name: BROKER },
        TierStatusRequest { topic: name },
        VerifyTierRequest { topic: name },
    ]
}

fn message_reads(name: &str) -> Vec<Call> {
    let by_key = message!(QueryMessagesRequest { topic: name, by: By::Key(name.to_owned()) });
    let browse = message!(BrowseMessagesRequest { topic: name });
    calls![
        QueryMessagesRequest { topic: name, by: By::Key(name.to_owned()) },
        QueryMessagesRequest { topic: name, by: By::MessageId(name.to_owned()) },
        QueryMessagesRequest { topic: name, by: By::Any(message!(QueueChoice)) },
        QueryMessagesRequest {
            topic: name,
            broker_name: BROKER,
            by: By::Place(message!(QueuePlace))
        },
        QueryTracesRequest { topic: name, key: name },
        SearchTierRequest { query: by_key },
        ScanMessagesRequest { query: browse.clone() },
        ScanMessagesRequest { query: message!(BrowseMessagesRequest { topic: name, key: name }) },
        ScanMessagesRequest { query: browse, oldest_first: true },
        ListLiteTopicsRequest { topic: name, group: name },
        ListTimersRequest { topic: name },
    ]
}

fn message_changes(broker: &Broker, name: &str, plain: &str) -> Vec<Call> {
    let number = broker.view.transactions(Some(&name.parse().unwrap()), false, 0, 1)[0].number;
    let transaction = TransactionId { broker: broker.name().clone(), number }.to_string();
    let imported =
        message!(ImportedMessage { message: tenant::encoded_message(plain), broker_name: BROKER });
    let nonce = Bytes::from(format!("{plain:>16.16}"));

    calls![
        ReadPendingRequest { topic: name, transaction_ids: [transaction.clone()] },
        ResolveTransactionRequest { transaction_id: transaction, commit: true },
        ImportMessagesRequest { topic: plain, messages: [imported.clone()], dry_run: true },
        ImportMessagesRequest { topic: plain, messages: [imported], nonce: nonce },
    ]
}

fn operations(name: &str, plain: &str) -> Vec<Call> {
    let names = message!(GroupTopic { topic: plain, group: plain });
    let letter = message!(DeadLetterPlace { broker_name: BROKER, offset: 1_u64 });
    let by_key = message!(Selection { key: "key" });

    planned_and_applied([
        Operation::ResendMessage(message!(ResendMessage {
            topic: plain,
            group: plain,
            broker_name: BROKER
        })),
        Operation::ResendMessage(message!(ResendMessage {
            topic: plain,
            group: plain,
            selection: by_key.clone()
        })),
        Operation::ResendDeadLetters(message!(ResendDeadLetters {
            group: name,
            letters: [letter]
        })),
        Operation::RedriveDeadLetters(message!(RedriveDeadLetters {
            group: name,
            selection: by_key
        })),
        Operation::RedriveDeadLetters(message!(RedriveDeadLetters {
            group: name,
            all_groups: true
        })),
        Operation::ResetOffsets(message!(ResetOffsets {
            topic: plain,
            group: plain,
            to: To::Begin(true)
        })),
        Operation::ReleaseHandover(names.clone()),
        Operation::ReleaseRollout(names),
        Operation::SkipRetries(message!(SkipRetries { topic: name, group: name })),
        Operation::PurgeMessages(message!(PurgeMessages { topic: plain, before_ms: wall_now().0 })),
    ])
}

fn forget_new_topic(name: &str) -> Operation {
    Operation::ForgetTopic(message!(GroupTopic { topic: format!("new-{name}"), group: name }))
}

fn planned_and_applied(operations: impl IntoIterator<Item = Operation>) -> Vec<Call> {
    let both = |operation: admin::Operation| {
        calls![
            PlanOperationRequest { operation: operation.clone() },
            ApplyOperationRequest { operation: operation },
        ]
    };
    operations.into_iter().map(Into::into).flat_map(both).collect()
}

fn setting_changes(name: &str) -> Vec<Call> {
    let new_name = format!("new-{name}");
    let new_name = new_name.as_str();
    let topic = message!(TopicConfig {
        topic: new_name,
        queues: 2_u32,
        permission: v2::Permission::ReadWrite,
        accepts: [i32::from(v2::MessageType::Normal)],
    });
    let quota =
        message!(Quota { kind: LimitedKind::Topic, name: name, messages_per_second: 1000_u64 });
    let group_quota = admin::Quota { kind: LimitedKind::Group.into(), ..quota.clone() };
    let client_quota = admin::Quota { kind: LimitedKind::Client.into(), ..quota.clone() };
    let setting = message!(LiveSetting { key: "log.retention_time", value: "4days".to_owned() });

    calls![
        PutTopicRequest { config: topic },
        UpdateTopicRequest { topic: name, read_queues: 3_u32, write_queues: 3_u32 },
        AlterSpecRequest { topic: message!(TopicSpec { topic: name, retention_ms: 8 * DAY_MS }) },
        AlterSpecRequest { group: message!(GroupSpec { group: name, max_attempts: 5_u32 }) },
        AlterSpecRequest { group: message!(GroupSpec { group: new_name, max_attempts: 3_u32 }) },
        AlterSpecRequest { group: message!(GroupSpec { group: name, enabled: true }) },
        AlterSpecRequest { group: message!(GroupSpec { group: name, notify_disabled: true }) },
        PutGroupOptionsRequest {
            options: message!(GroupOptions { group: new_name, deleted: true })
        },
        AddSubscriptionsRequest {
            broker_name: BROKER,
            subscriptions: [message!(Subscription { topic: new_name, group: name })]
        },
        ChangeRequest { change: Change::PutQuota(quota) },
        ChangeRequest { change: Change::PutQuota(group_quota) },
        ChangeRequest { change: Change::PutQuota(client_quota) },
        ChangeRequest { change: Change::PutLiveSetting(setting) },
    ]
}

fn deletions(name: &str, plain: &str) -> Vec<Call> {
    let dead_letters = format!("%DLQ%{name}");
    let retirement = message!(RetireTopic { topic: dead_letters.as_str(), broker_name: BROKER });
    let purge = message!(PurgeMessages { topic: dead_letters, before_ms: wall_now().0 });
    let [group, topic] =
        [Operation::DeleteGroup(plain.into()), Operation::DeleteTopic(plain.into())];

    calls![
        PlanOperationRequest { operation: admin::Operation::from(group) },
        PlanOperationRequest { operation: admin::Operation::from(topic) },
        ApplyOperationRequest {
            operation: admin::Operation::from(Operation::PurgeMessages(purge))
        },
        ChangeRequest { change: Change::RetireTopic(retirement) },
        ChangeRequest { change: Change::DeleteGroup(plain.to_owned()) },
        ChangeRequest { change: Change::DeleteTopic(plain.to_owned()) },
        ChangeRequest { change: Change::DeleteTopic(name.to_owned()) },
    ]
}
