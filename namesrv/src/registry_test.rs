use proto::{
    registry::{self, Member, TopicQueues},
    v2::{MessageType, Permission},
};

use super::*;

/// A report of a node of broker-a in group g.
fn report(node_id: u64, term: u64, leader_id: u64) -> RegisterRequest {
    let role = if node_id == leader_id { Role::Leader } else { Role::Follower };
    let members = [1, 2, 3].map(|node_id| Member {
        node_id,
        raft_address: format!("r{node_id}"),
        client_address: format!("c{node_id}"),
        voter: true,
        ..Member::default()
    });
    RegisterRequest {
        cluster: "DefaultCluster".into(),
        broker_name: "broker-a".into(),
        group_id: "g".into(),
        node_id,
        client_address: format!("c{node_id}"),
        role: role.into(),
        term,
        leader_id,
        members: members.to_vec(),
        boot_id: 1,
        ..Default::default()
    }
}

fn with_topics(mut report: RegisterRequest, version: u64, topics: &[&str]) -> RegisterRequest {
    report.topics_version = version;
    report.has_topics = true;
    report.topics = topics
        .iter()
        .map(|name| registry::TopicRoute {
            topic: (*name).into(),
            permission: Permission::ReadWrite.into(),
            accepts: vec![MessageType::Normal.into()],
            placement: vec![TopicQueues { broker_name: "broker-a".into(), queues: 8 }],
            version,
        })
        .collect();
    report
}

fn accepted(registry: &mut Registry, now: Instant, report: &RegisterRequest) -> bool {
    let response = registry.register(now, report);
    assert_eq!(response.refused, "");
    response.topics_wanted
}

fn refused(registry: &mut Registry, now: Instant, report: &RegisterRequest) -> String {
    let response = registry.register(now, report);
    assert_ne!(response.refused, "", "the report should be refused");
    response.refused
}

#[test]
fn a_broker_that_speaks_only_newer_versions_is_told_so() {
    let mut registry = Registry::default();
    let now = Instant::now();
    let newer = RegisterRequest { wire_oldest: 2, wire_newest: 3, ..report(1, 1, 1) };
    let text = refused(&mut registry, now, &newer);
    assert!(text.contains("2 to 3") && text.contains("this release 1"), "{text}");
    let both = RegisterRequest { wire_oldest: 1, wire_newest: 3, ..report(1, 1, 1) };
    accepted(&mut registry, now, &both);
}

fn group(registry: &mut Registry) -> GroupView {
    let view = registry.view();
    let group = view.groups.values().next().expect("a group is known");
    GroupView::clone(group)
}

fn topics(registry: &mut Registry) -> Vec<String> {
    let mut names: Vec<_> = registry.view().topics.keys().map(ToString::to_string).collect();
    names.sort();
    names
}

#[test]
fn the_highest_term_names_the_leader() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 4, 1));
    accepted(&mut registry, now, &report(2, 5, 2));
    // The old leader has not seen the new term yet.
    accepted(&mut registry, now, &report(1, 4, 1));
    let group = group(&mut registry);
    assert_eq!((group.term, group.leader_id, group.leader.as_deref()), (5, Some(2), Some("c2")));
}

#[test]
fn followers_know_the_leader_before_it_has_registered() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(3, 5, 2));
    assert_eq!(group(&mut registry).leader.as_deref(), Some("c2"));
}

#[test]
fn an_election_does_not_hide_the_leader() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 4, 1));
    accepted(&mut registry, now, &report(2, 9, 0));
    assert_eq!(group(&mut registry).leader_id, Some(1));
}

#[test]
fn a_silent_node_is_dead_after_15_seconds() {
    let start = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, start, &report(1, 4, 1));
    let later = start + Duration::from_secs(10);
    accepted(&mut registry, later, &report(2, 4, 1));
    assert_eq!(registry.expire(start + DEAD_AFTER - Duration::from_millis(1)), 0);
    assert_eq!(registry.expire(start + DEAD_AFTER), 1);
    let alive: Vec<_> =
        group(&mut registry).members.iter().filter(|m| m.alive).map(|m| m.node_id).collect();
    assert_eq!(alive, [2]);
    assert_eq!(registry.expire(later + DEAD_AFTER), 1);
    assert!(registry.view().groups.is_empty(), "a group without topics is gone with its last node");
    assert_eq!(registry.nodes(), 0);
}

#[test]
fn a_group_that_is_down_stays_known_with_its_topics_until_it_comes_back() {
    let start = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, start, &with_topics(report(1, 4, 1), 1, &["orders"]));
    assert_eq!(registry.expire(start + DEAD_AFTER), 1);
    let down = group(&mut registry);
    assert_eq!((down.term, down.leader_id, down.leader), (4, None, None));
    assert!(down.members.len() == 3 && down.members.iter().all(|member| !member.alive));
    assert_eq!((topics(&mut registry), registry.nodes()), (vec!["orders".into()], 0));
    let mut again = report(2, 5, 2);
    again.topics_version = 1;
    assert!(!accepted(&mut registry, start + DEAD_AFTER, &again), "its topics are known");
    assert_eq!(group(&mut registry).leader_id, Some(2));
}

#[test]
fn a_group_that_left_with_its_topics_drained_is_gone() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 1, &["orders"]));
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 2, &[]));
    registry.expire(now + DEAD_AFTER);
    assert!(registry.view().groups.is_empty());
}

#[test]
fn another_group_under_the_name_of_a_dead_one_begins_without_its_topics() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 1, &["orders"]));
    registry.expire(now + DEAD_AFTER);
    let mut other = report(1, 1, 1);
    other.group_id = "other".into();
    assert!(accepted(&mut registry, now + DEAD_AFTER, &other), "it is asked for its own");
    assert!(topics(&mut registry).is_empty());
    assert_eq!(group(&mut registry).group_id, "other");
}

#[test]
fn a_node_that_leaves_is_out_at_once_and_its_late_reports_are_refused() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 4, 1));
    accepted(&mut registry, now, &report(2, 4, 1));
    let deregistration = UnregisterRequest {
        cluster: "DefaultCluster".into(),
        broker_name: "broker-a".into(),
        node_id: 1,
        boot_id: 1,
    };
    registry.unregister(&deregistration);
    let left = group(&mut registry);
    assert_eq!(left.leader_id, None, "the others' word about it is old");
    assert!(left.members.iter().all(|member| member.node_id != 1 || !member.alive));
    assert!(refused(&mut registry, now, &report(1, 4, 1)).contains("deregistered"));
    let mut again = report(1, 6, 1);
    again.boot_id = 2;
    accepted(&mut registry, now, &again);
    assert_eq!(group(&mut registry).leader_id, Some(1));
}

#[test]
fn a_good_bye_of_an_earlier_start_changes_nothing() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 4, 1));
    let old = UnregisterRequest {
        broker_name: "broker-a".into(),
        node_id: 1,
        boot_id: 99,
        ..Default::default()
    };
    registry.unregister(&old);
    assert_eq!(registry.nodes(), 1);
}

#[test]
fn a_second_group_under_a_known_name_is_refused_while_the_first_lives() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 4, 1));
    let mut other = report(1, 40, 1);
    other.group_id = "other".into();
    let text = refused(&mut registry, now, &other);
    assert!(text.contains("broker-a") && text.contains("other"), "{text}");
    assert_eq!(group(&mut registry).group_id, "g");
    registry.expire(now + DEAD_AFTER);
    accepted(&mut registry, now + DEAD_AFTER, &other);
}

#[test]
fn a_restored_group_takes_the_name_once_it_has_all_addresses_of_the_old_one() {
    let now = Instant::now();
    let mut registry = Registry::default();
    let restored =
        |node| RegisterRequest { group_id: "new".into(), boot_id: 2, ..report(node, 2, 1) };
    for node in [1, 2] {
        accepted(&mut registry, now, &report(node, 4, 1));
    }
    refused(&mut registry, now, &restored(1));
    let mut behind_the_same_balancer = restored(2);
    behind_the_same_balancer.members[1].raft_address = "elsewhere".into();
    refused(&mut registry, now, &behind_the_same_balancer);
    accepted(&mut registry, now, &restored(2));
    assert_eq!((group(&mut registry).group_id.as_str(), registry.nodes()), ("new", 1));
}

#[test]
fn a_group_that_is_restored_again_publishes_its_topics_in_a_lower_term() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(1, 9, 1), 1, &["later"]));
    let restored = RegisterRequest { boot_id: 2, ..report(1, 3, 1) };
    accepted(&mut registry, now, &with_topics(restored, 2, &["orders"]));
    assert_eq!(topics(&mut registry), ["orders"]);
}

#[test]
fn reports_that_overtook_each_other_are_refused() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &report(1, 5, 1));
    assert!(refused(&mut registry, now, &report(1, 4, 1)).contains("term"));
    let mut restarted = report(1, 4, 0);
    restarted.boot_id = 2;
    accepted(&mut registry, now, &restarted);
}

#[test]
fn reports_without_a_name_a_group_or_a_node_are_refused() {
    let now = Instant::now();
    let mut registry = Registry::default();
    let mut nameless = report(1, 1, 1);
    nameless.broker_name = "a/b".into();
    refused(&mut registry, now, &nameless);
    let mut groupless = report(1, 1, 1);
    groupless.group_id.clear();
    refused(&mut registry, now, &groupless);
    refused(&mut registry, now, &report(0, 1, 1));
    assert_eq!(registry.nodes(), 0);
}

#[test]
fn topics_are_those_of_the_leader_and_asked_for_when_they_differ() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(2, 4, 1), 1, &["from-a-follower"]));
    assert!(topics(&mut registry).is_empty());
    let mut leader = report(1, 4, 1);
    leader.topics_version = 1;
    assert!(accepted(&mut registry, now, &leader), "they are not known yet");
    assert!(!accepted(&mut registry, now, &with_topics(leader.clone(), 1, &["orders"])));
    assert_eq!(topics(&mut registry), ["orders"]);
    assert!(!accepted(&mut registry, now, &leader), "this version is known");
    leader.topics_version = 2;
    assert!(accepted(&mut registry, now, &leader));
    assert_eq!(topics(&mut registry), ["orders"], "the old ones count until the new ones are here");
}

#[test]
fn a_deposed_leaders_topics_are_ignored() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(2, 5, 2), 7, &["new"]));
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 6, &["old"]));
    assert_eq!(topics(&mut registry), ["new"]);
}

#[test]
fn a_new_leader_with_the_same_topics_need_not_send_them() {
    let now = Instant::now();
    let mut registry = Registry::default();
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 7, &["orders"]));
    let mut next = report(2, 5, 2);
    next.topics_version = 7;
    assert!(!accepted(&mut registry, now, &next));
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 6, &["old"]));
    assert_eq!(topics(&mut registry), ["orders"]);
}

/// Version 2 of the topics, as changes: `b` is removed and `c` added.
fn changes() -> RegisterRequest {
    let mut changes = with_topics(report(1, 4, 1), 2, &["b", "c"]);
    changes.has_topics = false;
    changes.topics[0].placement.clear();
    changes
}

#[test]
fn topic_changes_apply_only_to_their_base_version() {
    let mut registry = Registry::default();
    let now = Instant::now();
    assert!(
        registry.register_since(now, &changes(), Some(1), None).topics_wanted,
        "after a restart"
    );
    accepted(&mut registry, now, &with_topics(report(1, 4, 1), 1, &["a", "b"]));
    for base in [None, Some(7)] {
        assert!(registry.register_since(now, &changes(), base, None).topics_wanted);
        assert_eq!(topics(&mut registry), ["a", "b"]);
    }
    assert!(!registry.register_since(now, &changes(), Some(1), None).topics_wanted);
    assert_eq!(topics(&mut registry), ["a", "c"]);
}

#[test]
fn only_watchers_that_accept_changes_are_sent_changes() {
    for cluster in ["", "DefaultCluster"] {
        let state = crate::state::State::new(1);
        state.register(&with_topics(report(1, 4, 1), 1, &["a", "b"]));
        let (_, cursor) = state.next_response(cluster, 0, None, false);
        state.register_since(&changes(), Some(1), None);
        for (accepts, expected) in [(true, [("b", 0), ("c", 1)]), (false, [("a", 1), ("c", 1)])] {
            let (response, _) = state.next_response(cluster, 0, Some(&cursor), accepts);
            let sent =
                response.topics.iter().map(|info| (info.topic.as_str(), info.placement.len()));
            assert_eq!((response.topics_same, Vec::from_iter(sent)), (accepts, expected.into()));
        }
    }
}

#[test]
fn a_fetched_report_counts_only_while_no_replica_reports_and_never_goes_back() {
    let mut registry = Registry::default();
    let now = Instant::now();
    accepted(&mut registry, now, &with_topics(report(1, 5, 1), 1, &["orders"]));
    assert!(!registry.record_fetched(now, &report(2, 6, 2)));

    let later = now + DEAD_AFTER;
    registry.expire(later);
    assert!(!registry.record_fetched(later, &report(2, 4, 2)));
    let other_history = RegisterRequest { group_id: "h".into(), ..report(2, 6, 2) };
    assert!(!registry.record_fetched(later, &other_history));
    assert!(registry.record_fetched(later, &report(2, 6, 2)));
    assert_eq!(group(&mut registry).leader_id, Some(2));

    accepted(&mut registry, later, &report(3, 7, 3));
    assert_eq!(registry.nodes(), 1);
}

#[test]
fn a_silent_group_of_the_other_region_is_kept_until_that_region_forgets_it() {
    let mut registry = Registry::default();
    let now = Instant::now();
    assert!(registry.record_fetched(now, &with_topics(report(1, 1, 1), 1, &["orders"])));
    let listed = [group(&mut registry).to_wire(0)];
    let source = RegisterRequest { broker_name: "broker-b".into(), ..report(1, 1, 1) };

    let later = now + DEAD_AFTER;
    registry.expire(later);
    accepted(&mut registry, later, &source);
    registry.record_list(later, &source, &listed);
    assert_eq!(topics(&mut registry), ["orders"]);
    assert_eq!(registry.missing_groups(later, &[]).len(), 1);

    let last = later + DEAD_AFTER;
    accepted(&mut registry, last, &source);
    registry.expire(last);
    registry.record_list(last, &source, &[]);
    assert!(topics(&mut registry).is_empty());
    assert!(registry.missing_groups(last, &[]).is_empty());
}

#[test]
fn a_follower_gives_the_shared_address_until_the_leader_has_registered() {
    use gateway_core::directory::Directory;

    let state = crate::state::State::new(1);
    let address_after = |node_id, address: &str| {
        state.register(&RegisterRequest {
            remoting_address: address.into(),
            ..report(node_id, 1, 1)
        });
        state.directory().remoting_address(&"broker-a".parse().unwrap())
    };

    assert_eq!(address_after(2, "shared:2").as_deref(), Some("shared:2"));
    assert_eq!(address_after(1, "shared:1").as_deref(), Some("shared:1"));
    assert_eq!(address_after(3, "shared:3").as_deref(), Some("shared:1"));
    assert_eq!(address_after(1, ""), None);
    assert_eq!(address_after(2, "shared:2"), None);
}
