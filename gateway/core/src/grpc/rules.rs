//! Authorization rules of the RPCs. An RPC without a rule is refused.

use proto::{acl::Actions, admin, users::Permission};

use super::reflection;
use crate::auth::Declared;

const MESSAGING: &str = "apache.rocketmq.v2.MessagingService";
const OFFICIAL_ADMIN: &str = "apache.rocketmq.v2.Admin";
const ADMIN: &str = "raftmq.admin.v1.Admin";
const PRODUCE: &str = "raftmq.produce.v1.Produce";
const STANDBY: &str = "raftmq.standby.v1.Standby";
const STANDBY_REGISTRY: &str = "raftmq.standby.v1.StandbyRegistry";
const REGISTRY: &str = "raftmq.registry.v1.Registry";

#[derive(Debug)]
pub(super) enum Rule {
    /// For any caller, with or without credentials.
    Public,
    /// For authenticated nodes only.
    Node,
    /// The service authorizes the decoded request, which is [`Declared`].
    ByRequest,
    /// A fixed permission for every request; with `None`, any user may make it.
    Read(Option<Permission>),
    /// A fixed permission, for a call that changes or exports data.
    Change(Permission),
}

/// The rule for `/package.Service/Method`.
pub(super) fn rule(path: &str) -> Option<Rule> {
    Some(match split(path)? {
        (OFFICIAL_ADMIN, "ChangeLogLevel") => Rule::Change(Permission::cluster(Actions::UPDATE)),
        (MESSAGING | PRODUCE | "raftmq.users.v1.Users" | ADMIN | OFFICIAL_ADMIN, _) => {
            Rule::ByRequest
        }
        (
            "raftmq.session.v1.Sessions"
            | "raftmq.users.v1.UserRecords"
            | "raftmq.classic.v1.Operations"
            | "raftmq.hop.v1.Acks"
            | "raftmq.hop.v1.ClassicCalls"
            | "raftmq.hop.v1.ClassicPulls"
            | "raftmq.hop.v1.Denials"
            | "raftmq.hop.v1.ReplicaReads"
            | "raftmq.hop.v1.Succession"
            | "raftmq.placement.v1.Handover"
            | "raftmq.standby.v1.Registrations"
            | "raftmq.forward.v1.Forward",
            _,
        )
        | (REGISTRY, "Register" | "Unregister")
        | (STANDBY_REGISTRY, "Register" | "ReportStandbys") => Rule::Node,
        // Clients use these to track leaders. The service decides which callers see the topics.
        (REGISTRY, "Snapshot" | "Watch") => Rule::Read(None),
        ("raftmq.replicas.v1.Replicas", "Mark" | "Read")
        | (STANDBY, "GetStatus")
        | (STANDBY_REGISTRY, "List") => Rule::Read(Some(Permission::cluster(Actions::GET))),
        // A backup holds every message and every secret key.
        ("raftmq.backup.v1.Backup", _) => Rule::Change(Permission::super_user()),
        // These can lose messages, and export those of every topic.
        (STANDBY, _) => Rule::Change(Permission::super_user()),
        (reflection::V1 | reflection::V1_ALPHA, _) => Rule::Read(None),
        _ if is_public(path) => Rule::Public,
        _ => return None,
    })
}

/// Whether the RPC at this path changes shared state or exports all data. User changes are
/// excluded: they always require a super user.
pub fn is_administrative_change(path: &str) -> bool {
    macro_rules! changes {
        ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
            match split(path) {
                $(Some((ADMIN, stringify!($name))) => admin::$request::IS_CHANGE,)*
                Some((OFFICIAL_ADMIN, "ResetGroupOffset")) => true,
                _ => matches!(rule(path), Some(Rule::Change(_))),
            }
        };
    }
    proto::with_admin_rpcs!(changes)
}

/// Probes and balancers cannot sign their health checks.
pub(super) fn is_public(path: &str) -> bool {
    matches!(path, "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch")
}

pub(super) fn is_messaging(path: &str) -> bool {
    matches!(split(path), Some((MESSAGING, _)))
}

/// Whether the RPC is one that producers and consumers make.
pub(super) fn is_for_clients(path: &str) -> bool {
    matches!(split(path), Some((MESSAGING | PRODUCE, _)))
}

pub(super) fn is_route_query(path: &str) -> bool {
    matches!(split(path), Some((MESSAGING, "QueryRoute")))
}

fn split(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix('/')?.split_once('/')
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    /// These services change or export all topics, consumer groups and users without naming them.
    #[test]
    fn backups_and_standbys_need_a_super_user() {
        let set = FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap();
        let mut paths = Vec::new();
        for file in &set.file {
            for service in &file.service {
                let name = format!("{}.{}", file.package(), service.name());
                if [STANDBY, "raftmq.backup.v1.Backup"].contains(&name.as_str()) {
                    paths
                        .extend(service.method.iter().map(|rpc| format!("/{name}/{}", rpc.name())));
                }
            }
        }
        assert!(paths.len() > 2, "{paths:?}");

        paths.retain(|path| {
            !matches!(rule(path), Some(Rule::Change(needed)) if needed == Permission::super_user())
        });
        assert_eq!(paths, [format!("/{STANDBY}/GetStatus")]);
    }
}
