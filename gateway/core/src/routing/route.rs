//! Builds the routes and assignments that clients are given.
//!
//! Every response satisfies the strictest client: one address per broker (but see `endpoints`),
//! broker id 0, queue ids from 0, no unspecified permission or type, never empty, and a stable order.

use std::{borrow::Cow, sync::Arc};

use proto::{
    BrokerName, QueueId,
    v2::{
        Assignment, Broker, Endpoints, Language, MessageQueue, MessageType, Permission, Resource,
    },
};

use crate::{
    GroupView, RouteMode, TopicRoute,
    routing::endpoints::{format_address, parse_address},
};

/// Separates the broker group from the node id in the names that split routes give to replicas. No
/// broker name contains it.
const REPLICA_MARK: char = '~';

/// The properties of a client that its route depends on.
pub(crate) struct RouteContext<'a> {
    pub(crate) mode: RouteMode,
    pub(crate) language: Language,
    /// The address that the client dialled.
    pub(crate) dialled: Endpoints,
    /// The index of the listener that accepted its connection. Other nodes are given by the address
    /// of their listener with the same index.
    pub(crate) listener: usize,
    /// The topic as the client spelled it.
    pub(crate) topic: Resource,
    /// Looks up a broker group in the directory.
    pub(crate) group: &'a dyn Fn(&BrokerName) -> Option<Arc<GroupView>>,
}

impl RouteContext<'_> {
    /// The queues of a QueryRoute response; never empty.
    pub(crate) fn queues(&self, route: &TopicRoute) -> Vec<MessageQueue> {
        match self.mode {
            RouteMode::AccessPoint => self.all_queues(route, |_| self.dialled.clone()),
            RouteMode::Split if self.splits(route) => self.split(route),
            RouteMode::Split => self.all_queues(route, |_| self.dialled.clone()),
            RouteMode::Direct => self.all_queues(route, |name| self.leader(name)),
        }
    }

    /// The queues that are read but no longer written, beyond those of [`Self::queues`].
    pub(crate) fn surplus_queues(
        &self,
        route: &TopicRoute,
        read_counts: &[(BrokerName, u32)],
    ) -> Vec<MessageQueue> {
        if !readable(route) || self.mode == RouteMode::Split && self.splits(route) {
            return Vec::new();
        }
        let mut surplus = Vec::new();
        for ((name, write), (_, read)) in route.placement.iter().zip(read_counts) {
            surplus.extend((id((*write).max(1))..id(*read)).map(|id| {
                self.queue(route, id, Permission::Read, name.as_str(), self.endpoints(name))
            }));
        }
        surplus
    }

    fn endpoints(&self, name: &BrokerName) -> Endpoints {
        match self.mode {
            RouteMode::AccessPoint | RouteMode::Split => self.dialled.clone(),
            RouteMode::Direct => self.leader(name),
        }
    }

    /// The assignments of a QueryAssignment response; `None` if the topic is not readable.
    pub(crate) fn assignments(&self, route: &TopicRoute, fifo: bool) -> Option<Vec<Assignment>> {
        if !readable(route) {
            return None;
        }
        let mut assignments = Vec::new();
        for (name, queues) in &route.placement {
            // An unordered consumer gets one assignment that covers every queue. Where the topic is
            // read-only, one is enough for FIFO consumers too: it leads to all queues there.
            let ids = if fifo { 0..id((*queues).max(1)) } else { -1..0 };
            assignments.extend(ids.map(|id| self.assignment(route, name, id)));
        }
        Some(assignments)
    }

    /// The assignments of a member that shares the queues with others. `None` if the topic is not
    /// readable; may be empty if there are more members than queues.
    pub(crate) fn shared(
        &self,
        route: &TopicRoute,
        share: &[(BrokerName, QueueId)],
    ) -> Option<Vec<Assignment>> {
        let assignment =
            |(name, queue): &(BrokerName, QueueId)| self.assignment(route, name, id(queue.0));
        readable(route).then(|| share.iter().map(assignment).collect())
    }

    fn assignment(&self, route: &TopicRoute, name: &BrokerName, id: i32) -> Assignment {
        let endpoints = self.endpoints(name);
        let mut queue = self.queue(route, id, route.permission, name.as_str(), endpoints);
        queue.accept_message_types = Vec::new();
        Assignment { message_queue: Some(queue) }
    }

    fn all_queues(
        &self,
        route: &TopicRoute,
        endpoints: impl Fn(&BrokerName) -> Endpoints,
    ) -> Vec<MessageQueue> {
        let mut all = Vec::new();
        for (name, queues) in &route.placement {
            let endpoints = endpoints(name);
            all.extend((0..id(*queues)).map(|id| {
                self.queue(route, id, route.permission, name.as_str(), endpoints.clone())
            }));
            // The group takes no more sends, but consumers must still find its messages.
            if *queues == 0 && readable(route) {
                all.push(self.queue(route, 0, Permission::Read, name.as_str(), endpoints));
            }
        }
        all
    }

    /// The leader's address; while there is none, this node's, which waits and forwards.
    fn leader(&self, name: &BrokerName) -> Endpoints {
        (self.group)(name)
            .and_then(|group| group.leader_at(self.listener).and_then(parse_address))
            .unwrap_or_else(|| self.dialled.clone())
    }

    /// Whether this client can handle several names for one broker group: it must switch to another
    /// when an address dies, and FIFO order must not depend on its choice.
    fn splits(&self, route: &TopicRoute) -> bool {
        let is_supported = match self.language {
            Language::Java | Language::DotNet | Language::Python | Language::NodeJs => true,
            Language::Rust
            | Language::Golang
            | Language::Cpp
            | Language::Unspecified
            | Language::Php
            | Language::Ruby
            | Language::ObjectiveC
            | Language::Dart
            | Language::Kotlin => false,
        };
        is_supported && !route.accepts.contains(&MessageType::Fifo)
    }

    /// Consumers stay at the address that they dialled; producers may also use each live replica,
    /// under a name that never moves to another address.
    fn split(&self, route: &TopicRoute) -> Vec<MessageQueue> {
        let mut all: Vec<_> = route
            .placement
            .iter()
            .map(|(name, queues)| {
                let permission = if *queues > 0 { route.permission } else { Permission::Read };
                self.queue(route, 0, permission, name.as_str(), self.dialled.clone())
            })
            .collect();
        if !matches!(route.permission, Permission::Write | Permission::ReadWrite) {
            return all;
        }
        let dialled = format_address(&self.dialled);
        let replicas: Vec<Vec<(String, Endpoints)>> = route
            .placement
            .iter()
            .filter(|(_, queues)| *queues > 0)
            .map(|(name, _)| self.replicas(name, (self.group)(name).as_deref(), &dialled))
            .collect();
        // Interleave the groups, so that a client that tries the next entry tries another group.
        let largest = replicas.iter().map(Vec::len).max().unwrap_or(0);
        for nth in 0..largest {
            for (name, endpoints) in replicas.iter().filter_map(|group| group.get(nth)) {
                all.push(self.queue(route, 0, Permission::Write, name, endpoints.clone()));
            }
        }
        all
    }

    fn replicas(
        &self,
        name: &BrokerName,
        group: Option<&GroupView>,
        dialled: &str,
    ) -> Vec<(String, Endpoints)> {
        let members = group.map_or(&[][..], |group| &group.members);
        members
            .iter()
            .filter(|member| member.alive && member.address_at(self.listener) != dialled)
            .filter_map(|member| {
                let endpoints = parse_address(member.address_at(self.listener))?;
                Some((format!("{name}{REPLICA_MARK}{}", member.node_id), endpoints))
            })
            .collect()
    }

    fn queue(
        &self,
        route: &TopicRoute,
        id: i32,
        permission: Permission,
        name: &str,
        endpoints: Endpoints,
    ) -> MessageQueue {
        MessageQueue {
            topic: Some(self.topic.clone()),
            id,
            permission: permission.into(),
            broker: Some(Broker { name: name.to_owned(), id: 0, endpoints: Some(endpoints) }),
            accept_message_types: route.accepts.iter().map(|kind| i32::from(*kind)).collect(),
        }
    }
}

fn readable(route: &TopicRoute) -> bool {
    matches!(route.permission, Permission::Read | Permission::ReadWrite)
}

fn id(queues: u32) -> i32 {
    i32::try_from(queues).unwrap_or(i32::MAX)
}

/// The broker group of a broker name from a route; `None` if the name is invalid.
pub(crate) fn group_of(name: &str) -> Option<BrokerName> {
    let group: Cow<'_, str> = match name.split_once(REPLICA_MARK) {
        Some((group, _node)) => group.into(),
        None => name.into(),
    };
    group.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberView;

    fn route(accepts: MessageType) -> TopicRoute {
        TopicRoute {
            topic: "orders".parse().expect("valid"),
            permission: Permission::ReadWrite,
            accepts: vec![accepts],
            placement: vec![
                ("broker-a".parse().expect("valid"), 2),
                ("broker-b".parse().expect("valid"), 1),
            ],
            version: 1,
        }
    }

    fn group(name: &BrokerName) -> Option<Arc<GroupView>> {
        let port = if name.as_str() == "broker-a" { 8080 } else { 8090 };
        let members = [1, 2, 3].map(|node_id| MemberView {
            node_id,
            raft_address: String::new(),
            client_address: format!("10.0.0.1:{}", port + node_id),
            // The second node has only one listener.
            client_addresses: match node_id {
                2 => Vec::new(),
                _ => ["10.0.0.1", "mq.example"]
                    .map(|host| format!("{host}:{}", port + node_id))
                    .into(),
            },
            voter: true,
            alive: node_id != 3,
        });
        Some(Arc::new(GroupView {
            cluster: String::new(),
            broker_name: name.clone(),
            group_id: String::new(),
            term: 1,
            leader_id: None,
            leader: (name.as_str() == "broker-a").then(|| "10.0.0.1:8081".into()),
            members: members.to_vec(),
        }))
    }

    fn context(mode: RouteMode, language: Language) -> RouteContext<'static> {
        RouteContext {
            mode,
            language,
            dialled: parse_address("mq.example:9876").expect("valid"),
            listener: 0,
            topic: Resource { resource_namespace: "ns".into(), name: "orders".into() },
            group: &group,
        }
    }

    /// `name/id permission@address`, for reading.
    fn text(queues: &[MessageQueue]) -> Vec<String> {
        queues
            .iter()
            .map(|queue| {
                let broker = queue.broker.as_ref().expect("set");
                assert_eq!(broker.id, 0);
                let endpoints = broker.endpoints.as_ref().expect("set");
                assert_eq!(endpoints.addresses.len(), 1);
                let permission = queue.permission().as_str_name();
                format!("{}/{} {permission}@{}", broker.name, queue.id, format_address(endpoints))
            })
            .collect()
    }

    #[test]
    fn the_access_point_is_the_address_of_everything() {
        for language in [Language::Java, Language::Rust] {
            let queues =
                context(RouteMode::AccessPoint, language).queues(&route(MessageType::Normal));
            let expected = [
                "broker-a/0 READ_WRITE@mq.example:9876",
                "broker-a/1 READ_WRITE@mq.example:9876",
                "broker-b/0 READ_WRITE@mq.example:9876",
            ];
            assert_eq!(text(&queues), expected);
            assert_eq!(queues[0].topic.as_ref().expect("set").resource_namespace, "ns");
            assert_eq!(queues[0].accept_message_types, [i32::from(MessageType::Normal)]);
        }
    }

    #[test]
    fn where_a_topic_is_closed_it_is_only_read() {
        let mut route = route(MessageType::Normal);
        route.placement[1].1 = 0;
        let all = |mode| text(&context(mode, Language::Python).queues(&route));
        let expected = [
            "broker-a/0 READ_WRITE@mq.example:9876",
            "broker-a/1 READ_WRITE@mq.example:9876",
            "broker-b/0 READ@mq.example:9876",
        ];
        assert_eq!(all(RouteMode::AccessPoint), expected);
        let split = all(RouteMode::Split);
        assert!(split.contains(&expected[2].to_owned()), "{split:?}");
        assert!(split.iter().all(|queue| !queue.starts_with("broker-b~")), "{split:?}");
        let context = context(RouteMode::AccessPoint, Language::Java);
        for fifo in [false, true] {
            let assignments = context.assignments(&route, fifo).expect("readable");
            let of_b = assignments.iter().filter_map(|a| a.message_queue.as_ref()?.broker.as_ref());
            assert_eq!(of_b.filter(|broker| broker.name == "broker-b").count(), 1);
        }
    }

    #[test]
    fn direct_routes_name_the_leader_and_keep_a_leaderless_group() {
        let queues = context(RouteMode::Direct, Language::Java).queues(&route(MessageType::Normal));
        let expected = [
            "broker-a/0 READ_WRITE@10.0.0.1:8081",
            "broker-a/1 READ_WRITE@10.0.0.1:8081",
            "broker-b/0 READ_WRITE@mq.example:9876",
        ];
        assert_eq!(text(&queues), expected);
    }

    #[test]
    fn split_routes_give_producers_the_living_replicas_in_turn() {
        let queues =
            context(RouteMode::Split, Language::Python).queues(&route(MessageType::Normal));
        let expected = [
            "broker-a/0 READ_WRITE@mq.example:9876",
            "broker-b/0 READ_WRITE@mq.example:9876",
            "broker-a~1/0 WRITE@10.0.0.1:8081",
            "broker-b~1/0 WRITE@10.0.0.1:8091",
            "broker-a~2/0 WRITE@10.0.0.1:8082",
            "broker-b~2/0 WRITE@10.0.0.1:8092",
        ];
        assert_eq!(text(&queues), expected);
    }

    #[test]
    fn nodes_are_named_by_the_address_of_the_listener_that_the_client_came_in_on() {
        let all = |mode| {
            let context = RouteContext { listener: 1, ..context(mode, Language::Python) };
            text(&context.queues(&route(MessageType::Normal)))
        };
        assert_eq!(all(RouteMode::Direct)[0], "broker-a/0 READ_WRITE@mq.example:8081");
        let replicas = [
            "broker-a~1/0 WRITE@mq.example:8081",
            "broker-b~1/0 WRITE@mq.example:8091",
            "broker-a~2/0 WRITE@10.0.0.1:8082",
            "broker-b~2/0 WRITE@10.0.0.1:8092",
        ];
        assert_eq!(all(RouteMode::Split)[2..], replicas);
        assert_eq!(all(RouteMode::AccessPoint)[0], "broker-a/0 READ_WRITE@mq.example:9876");
    }

    #[test]
    fn clients_that_hold_on_to_an_address_and_ordered_topics_are_not_split() {
        let whole = |language, kind| context(RouteMode::Split, language).queues(&route(kind)).len();
        for language in [Language::Rust, Language::Golang, Language::Cpp, Language::Unspecified] {
            assert_eq!(whole(language, MessageType::Normal), 3);
        }
        assert_eq!(whole(Language::Python, MessageType::Fifo), 3);
    }

    #[test]
    fn names_from_routes_lead_back_to_the_group() {
        let name = |text: &str| group_of(text).map(|name| name.to_string());
        assert_eq!(name("broker-a~12").as_deref(), Some("broker-a"));
        assert_eq!(name("broker-a").as_deref(), Some("broker-a"));
        assert_eq!(name(""), None);
        assert_eq!(name("a/b"), None);
    }

    #[test]
    fn one_assignment_stands_for_a_group_and_ordered_consumers_get_every_queue() {
        let context = context(RouteMode::AccessPoint, Language::Java);
        let ids = |fifo| -> Vec<(String, i32)> {
            context
                .assignments(&route(MessageType::Normal), fifo)
                .expect("readable")
                .into_iter()
                .filter_map(|assignment| assignment.message_queue)
                .map(|queue| (queue.broker.expect("set").name, queue.id))
                .collect()
        };
        assert_eq!(ids(false), [("broker-a".into(), -1), ("broker-b".into(), -1)]);
        let all = [("broker-a".into(), 0), ("broker-a".into(), 1), ("broker-b".into(), 0)];
        assert_eq!(ids(true), all);
    }

    #[test]
    fn a_topic_that_cannot_be_read_has_no_assignments() {
        let mut route = route(MessageType::Normal);
        route.permission = Permission::Write;
        assert!(
            context(RouteMode::AccessPoint, Language::Java).assignments(&route, false).is_none()
        );
    }
}
