//! Every admin RPC needs a right on each topic and consumer group that its request names.
//!
//! The requests are generated from `admin.proto`, and their permissions come from the declarations.
//! A new RPC fails here until it is in [`CHANGES`] or [`READS`], and so does a new string field until
//! `requests.rs` knows whether it is a name. The requests of Apache's tools end in these RPCs too.

mod requests;

use std::collections::BTreeSet;

use prost::Message as _;
use proto::acl::Actions;
use proto::admin::{self, AlterSpecRequest, SpecParts};
use proto::users::{ChangeUserRequest, Permission, permission::Kind};

use self::requests::{Name, Requests};
use super::{calls, declaration::Rpc};
use crate::auth::Declared;

const CHANGES: &[&str] = &[
    "AddSubscriptions",
    "AdoptTierObjects",
    "AlterSpec",
    "ApplyOperation",
    "Change",
    "ChangeMembership",
    "Drain",
    "ImportMessages",
    "MakeSnapshot",
    "PutGroupOptions",
    "PutTopic",
    "ResolveTransaction",
    "SkipTierObject",
    "TransferLeader",
    "UpdateTopic",
];

const READS: &[&str] = &[
    "BrokerStats",
    "ClusterStatus",
    "DescribeClients",
    "DescribeReplicas",
    "DescribeTopic",
    "Digest",
    "GetConfig",
    "GetTraffic",
    "GroupProgress",
    "ListAttributes",
    "ListConnections",
    "ListGroupOptions",
    "ListGroups",
    "ListHandovers",
    "ListInFlight",
    "ListLiteTopics",
    "ListPending",
    "ListQueueConfigs",
    "ListQuotas",
    "ListSpecs",
    "ListStats",
    "ListSubscriptions",
    "ListTimers",
    "ListTopics",
    "ListTransactions",
    "PlanOperation",
    "PreviewDeletion",
    "PreviewRetention",
    "QueryMessages",
    "QueryTraces",
    "RaftStatus",
    "ReadPending",
    "ScanMessages",
    "SearchTier",
    "TierStatus",
    "TrackMessage",
    "TrackRetries",
    "VerifyTier",
];

/// The fields for which a right on the whole cluster stands in.
const CLUSTER_WIDE: &[&str] = &[
    // A tenant must not lift its own quota.
    "Change.put_quota.name",
    // The rights on a thousand names would not fit the header that takes them to the leader.
    "AddSubscriptions.subscriptions.group",
    "AddSubscriptions.subscriptions.topic",
    "GetTraffic.topic",
    "TierStatus.topic",
    "VerifyTier.topic",
];

/// The fields that need no right, because they neither change nor show what they name.
const HARMLESS: &[&str] = &[
    // The only kind without a right on the cluster ignores it.
    "GetTraffic.group",
    // A deletion of the settings reads only the name of the consumer group.
    "PutGroupOptions.options.lane.base",
    // It selects among the deliveries of the consumer group.
    "ListInFlight.topic",
    // They select among the dead letters of the consumer group.
    "ApplyOperation.operation.redrive_dead_letters.topic",
    "PlanOperation.operation.redrive_dead_letters.topic",
    // Leaders refuse the first beside a consumer group, and ignore the second.
    "PreviewDeletion.topic",
    "PreviewDeletion.limits.topic",
    // A leader takes only the name and the version of a deletion.
    "PutGroupOptions.options.pop_topics",
    "PutGroupOptions.options.pull_topics",
    // An access point replaces the route.
    "UpdateTopic.route.config.topic",
];

struct Declaration {
    rpc: &'static str,
    is_audited: bool,
    /// Returns the permissions of an encoded request, and the request as the server decodes it.
    permissions: fn(&[u8]) -> (Vec<Permission>, String),
}

macro_rules! declarations {
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        fn declarations() -> Vec<Declaration> {
            vec![$(Declaration {
                rpc: stringify!($name),
                is_audited: <calls::$name as Rpc>::AUDIT.is_some(),
                permissions: |bytes| {
                    let request = admin::$request::decode(bytes).unwrap();
                    (request.permissions(), format!("{request:?}"))
                },
            }),*]
        }
    };
}
proto::with_admin_rpcs!(declarations);

fn covers(permissions: &[Permission], name: &Name) -> bool {
    permissions.iter().any(|held| held.kind() == name.kind && held.name == name.text)
}

/// Whether the rights of a consumer and of a monitoring user give all of these.
fn suffices_to_read(permissions: &[Permission]) -> bool {
    let of_reader = Permission::cluster(Actions::SUB.or(Actions::GET).or(Actions::LIST)).actions;
    permissions.iter().all(|permission| permission.actions & of_reader != 0)
}

#[test]
fn every_rpc_is_known_as_a_change_or_a_read() {
    let mut declared = BTreeSet::new();
    for Declaration { rpc, is_audited, .. } in declarations() {
        assert!(!is_audited || CHANGES.contains(&rpc), "{rpc} is audited, so add it to CHANGES");
        assert_ne!(CHANGES.contains(&rpc), READS.contains(&rpc), "add {rpc} to CHANGES or READS");
        declared.insert(rpc);
    }

    assert_eq!(declared.len(), CHANGES.len() + READS.len(), "the lists have an unknown RPC");
}

#[test]
fn a_call_needs_a_right_on_everything_that_it_names() {
    let mut faults = BTreeSet::new();
    let mut used_exceptions = BTreeSet::new();

    for declaration in declarations() {
        let requests = Requests::of(declaration.rpc);
        for (bytes, names) in requests.all() {
            let (permissions, decoded) = (declaration.permissions)(&bytes);
            let has_cluster = permissions.iter().any(|held| held.kind() == Kind::Cluster);
            if CHANGES.contains(&declaration.rpc) && suffices_to_read(&permissions) {
                faults.insert(format!("{}: a reader may make this change", declaration.rpc));
            }

            // A later field of a `oneof` replaces an earlier one.
            let present = names.into_iter().filter(|name| decoded.contains(&name.text));
            for name in present.filter(|name| !covers(&permissions, name)) {
                let path = name.path.as_str();
                if HARMLESS.contains(&path) || (has_cluster && CLUSTER_WIDE.contains(&path)) {
                    used_exceptions.insert(name.path.clone());
                } else {
                    faults.insert(format!("{path}: the call needs no right on it"));
                }
            }
        }
    }

    for path in CLUSTER_WIDE.iter().chain(HARMLESS) {
        if !used_exceptions.contains(*path) {
            faults.insert(format!("{path}: its exception is not needed"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn changes_of_users_and_the_requests_of_nodes_need_a_super_user() {
    let with_parts = AlterSpecRequest { parts: Some(SpecParts::default()), ..Default::default() };

    let of_user = ChangeUserRequest::default().permissions();
    for permissions in [of_user, with_parts.permissions()] {
        assert_eq!(permissions, [Permission::super_user()]);
    }
}
