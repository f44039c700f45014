//! The permissions that each request needs. docs/operations/security/users.md has the same table.
//! Those of the admin RPCs are part of their declarations, in `admin/rpcs.rs`.

use prost::Message;
use proto::{
    ConsumerGroup, SendMessageRequest, Topic,
    acl::Actions,
    users::{self, Permission},
    v2::{self, settings::PubSub},
};

use crate::namespace::TopicOnly;

const PUB: Actions = Actions::PUB;
const SUB: Actions = Actions::SUB;
const GET: Actions = Actions::GET;
const UPDATE: Actions = Actions::UPDATE;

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

declare! {
    changes: false,
    users::ListUsersRequest, "ListUsers", |_| [Permission::cluster(GET)];
}

declare! {
    changes: true,
    users::ChangeUserRequest, "ChangeUser", |_| [Permission::super_user()];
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
