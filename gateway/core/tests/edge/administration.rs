//! Admin calls at an access point reach the leaders involved.

use std::{sync::Arc, time::Duration};

use crate::mocks::{FakeAdmin, fanout, group, publish, topic, two_groups};
use gateway_core::{AdminFanout, AdminSwitch, SharedDirectory, transport::Transport};
use proto::{
    TransactionId,
    admin::{
        ApplyOperationRequest, ChangeRequest, ClusterStatusRequest, DeadLetterPlace,
        DescribeTopicRequest, Error, GroupConfig, GroupProgressRequest, GroupSpec,
        ListConnectionsRequest, ListGroupsRequest, ListInFlightRequest, ListQuotasRequest,
        ListTimersRequest, ListTopicsRequest, ListTransactionsRequest, LiveSetting, PurgeMessages,
        PutTopicRequest, QueryMessagesRequest, Quota, RedriveDeadLetters, ResendDeadLetters,
        ResetOffsets, ResolveTransactionRequest, RetireTopic, SwitchGroup, TierStatusRequest,
        TopicConfig, TrackMessageRequest, admin_server::Admin, change_request::Change, error::Fate,
        operation::Kind,
    },
};
use tonic::Request;

fn put(names: &[&str]) -> PutTopicRequest {
    PutTopicRequest {
        config: Some(TopicConfig {
            topic: "orders".into(),
            queues: 4,
            permission: 4,
            accepts: vec![1],
        }),
        broker_names: names.iter().map(|name| (*name).to_owned()).collect(),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_topic_is_put_everywhere_under_one_version() {
    let (directory, a, b) = two_groups().await;
    let admin = fanout(directory);
    let response = admin.put_topic(Request::new(put(&[]))).await.expect("a response").into_inner();
    assert_eq!(response.error, None);
    let placed: Vec<_> =
        response.placement.iter().map(|p| (p.broker_name.as_str(), p.queues)).collect();
    assert_eq!(placed, [("broker-a", 4), ("broker-b", 4)]);
    for fake in [a, b] {
        let [put] = &fake.recorded().puts[..] else { panic!("each leader is asked once") };
        assert_eq!((put.version, &put.placement), (response.version, &response.placement));
        assert!(put.version > 0);
    }
}

#[tokio::test]
async fn a_topic_is_put_on_the_named_groups_only() {
    let (directory, a, b) = two_groups().await;
    let admin = fanout(directory);
    let response = admin.put_topic(Request::new(put(&["broker-b"]))).await.expect("a response");
    assert_eq!(response.get_ref().error, None);
    assert_eq!(a.recorded().puts.len(), 0);
    assert_eq!(b.recorded().puts.len(), 1);
    let response = admin.put_topic(Request::new(put(&["broker-x"]))).await.expect("a response");
    let error = response.into_inner().error.expect("there is no broker-x");
    assert_eq!(error.fate(), Fate::Rejected);
    assert!(error.message.contains("broker-x") && error.message.contains("broker-a"));
}

#[tokio::test]
async fn lists_are_merged_and_a_topic_is_found_where_it_is() {
    let (directory, _a, _b) = two_groups().await;
    let admin = fanout(directory);
    let groups = admin.list_groups(Request::new(ListGroupsRequest {})).await.expect("a response");
    let names: Vec<_> = groups.get_ref().groups.iter().map(|g| g.group.as_str()).collect();
    assert_eq!(names, ["billing", "of-broker-a", "of-broker-b"]);
    let request = DescribeTopicRequest { topic: "orders".into() };
    let topic = admin.describe_topic(Request::new(request)).await.expect("a response").into_inner();
    assert_eq!((topic.error, topic.queues.len()), (None, 1));
}

#[tokio::test]
async fn a_change_must_be_made_everywhere_or_wherever_its_object_is() {
    let (directory, _a, _b) = two_groups().await;
    let admin = fanout(directory);
    let quota = Change::PutQuota(Quota::default());
    let cases = [
        (Change::DeleteTopic("orders".into()), None),
        (Change::DeleteGroup("audit".into()), None),
        (quota, Some("done on broker-a; refused by broker-b: broker-b")),
    ];
    for (change, expected) in cases {
        let request = ChangeRequest { change: Some(change) };
        let response = admin.change(Request::new(request)).await.expect("a response").into_inner();
        assert_eq!(response.error.map(|error| error.message).as_deref(), expected);
    }
    for (name, absent) in [("again", false), ("gone", true)] {
        let request = ChangeRequest { change: Some(Change::DeleteTopic(name.into())) };
        let response = admin.change(Request::new(request)).await.expect("a response").into_inner();
        assert_eq!((response.error, response.absent), (None, absent), "{name}");
    }
    let listed = admin.list_quotas(Request::new(ListQuotasRequest {})).await.expect("a response");
    assert_eq!(listed.into_inner().quotas.len(), 1);
}

/// Another change may have followed, so the retry is rejected although the first attempt was
/// applied.
#[tokio::test]
async fn a_change_that_may_have_been_made_is_not_called_refused() {
    let (directory, a, _b) = two_groups().await;
    let admin = fanout(directory);
    let request = ChangeRequest { change: Some(Change::DeleteTopic("unsure".into())) };
    let response = admin.change(Request::new(request)).await.expect("a response").into_inner();
    assert_eq!(response.error.expect("nobody knows").fate(), Fate::Unknown);
    assert_eq!(a.recorded().changes.len(), 2, "it was asked for again");
}

#[tokio::test]
async fn a_redrive_with_an_unknown_outcome_is_not_retried() {
    let (directory, a, b) = two_groups().await;
    let admin = fanout(directory);
    let request = RedriveDeadLetters { group: "unsure".into(), max: 2, ..Default::default() };
    let response = admin
        .apply_operation(Request::new(Kind::RedriveDeadLetters(request).into()))
        .await
        .expect("a response");
    assert_eq!(response.into_inner().error.expect("an error").fate(), Fate::Unknown);
    assert_eq!(a.recorded().counting_calls, 1);
    assert_eq!(b.recorded().counting_calls, 1);
}

#[tokio::test]
async fn a_purge_with_an_unknown_outcome_is_not_retried() {
    let (directory, a, _b) = two_groups().await;
    a.scripted.state().topics = vec![topic("unsure", &["broker-a"])];
    let admin = fanout(directory);
    let request = PurgeMessages { topic: "unsure".into(), ..Default::default() };
    let response = admin
        .apply_operation(Request::new(Kind::PurgeMessages(request).into()))
        .await
        .expect("a response");
    assert_eq!(response.into_inner().error.expect("an error").fate(), Fate::Unknown);
    assert_eq!(a.recorded().counting_calls, 1);
}

#[tokio::test]
async fn a_resend_with_an_unknown_outcome_is_not_retried() {
    let (directory, a, _b) = two_groups().await;
    let admin = fanout(directory);
    let request = ResendDeadLetters {
        group: "unsure".into(),
        letters: vec![DeadLetterPlace { broker_name: "broker-a".into(), offset: 0 }],
    };
    let response = admin
        .apply_operation(Request::new(Kind::ResendDeadLetters(request).into()))
        .await
        .expect("a response");
    assert_eq!(response.into_inner().error.expect("an error").fate(), Fate::Unknown);
    assert_eq!(a.recorded().counting_calls, 1);
}

#[tokio::test]
async fn transactions_are_listed_everywhere_and_resolved_where_they_are() {
    let (directory, _a, _b) = two_groups().await;
    let admin = fanout(directory);
    let id = |broker: &str, number| {
        TransactionId { broker: broker.parse().expect("valid"), number }.to_string()
    };
    let listed = |request| admin.list_transactions(Request::new(request));
    let all = listed(ListTransactionsRequest::default()).await.expect("a response").into_inner();
    let names: Vec<_> = all.transactions.iter().map(|t| t.message_id.as_str()).collect();
    assert_eq!((all.error, names), (None, vec!["broker-a", "broker-b"]));
    let further = ListTransactionsRequest { after: id("broker-b", 7), ..Default::default() };
    let further = listed(further).await.expect("a response").into_inner();
    assert_eq!(further.transactions.len(), 1);
    assert_eq!(further.transactions[0].message_id, "broker-b");

    for (transaction_id, said) in
        [(id("broker-b", 7), "asked broker-b"), (String::new(), "the transaction id is empty")]
    {
        let request = ResolveTransactionRequest { transaction_id, commit: true };
        let response = admin.resolve_transaction(Request::new(request)).await.expect("a response");
        assert_eq!(response.into_inner().error.expect("refused").message, said);
    }
}

#[tokio::test]
async fn a_broker_tells_of_all_groups_and_of_its_own_by_itself() {
    let (directory, a, _b) = two_groups().await;
    let admin = AdminSwitch::new(Transport::default(), a, Arc::clone(&directory));
    let status = admin.cluster_status(Request::new(ClusterStatusRequest {})).await;
    let groups = status.expect("a response").into_inner().groups;
    let told: Vec<_> = groups.iter().map(|g| (g.broker_name.as_str(), g.flush.as_str())).collect();
    assert_eq!(told, [("broker-a", "sync"), ("broker-b", "")]);
}

#[tokio::test]
async fn a_group_without_a_leader_is_not_done() {
    let directory = Arc::new(SharedDirectory::default());
    publish(&directory, vec![group("broker-a", 1, None, &[])], vec![]);
    let admin = fanout(directory);
    let mut request = Request::new(put(&[]));
    request.set_timeout(Duration::from_millis(400));
    let response = admin.put_topic(request).await.expect("a response").into_inner();
    assert_eq!(response.error.expect("nobody leads").fate(), Fate::NotDone);
}

/// Two groups that both host the topic; the second has no leader.
async fn one_missing() -> (AdminFanout, FakeAdmin) {
    let (directory, a, _b) = two_groups().await;
    let address = directory.view().groups.values().next().and_then(|a| a.leader.clone());
    let led = group("broker-a", 1, address.as_deref(), &[address.as_deref().expect("it leads")]);
    let both = topic("orders", &["broker-a", "broker-b"]);
    a.scripted.state().topics = vec![both.clone(), topic("bills", &["broker-a"])];
    publish(&directory, vec![led, group("broker-b", 1, None, &[])], vec![both]);
    (fanout(directory), a)
}

fn within<T>(time: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(time);
    request
}

/// A short timeout, for calls that fail with the first unresponsive group.
fn soon<T>(message: T) -> Request<T> {
    within(Duration::from_millis(500), message)
}

/// A long timeout, for calls that proceed without that group.
fn later<T>(message: T) -> Request<T> {
    within(Duration::from_secs(8), message)
}

/// Asserts that the error names the missing group, and is retryable.
fn assert_names_missing_group(what: &str, error: Option<Error>) {
    let error = error.unwrap_or_else(|| panic!("{what}: a part passes for the whole"));
    assert_eq!(error.fate(), Fate::NotDone, "{what}: {error:?}");
    assert!(error.message.contains("broker-b"), "{what}: {error:?}");
}

#[tokio::test]
async fn no_answer_is_silently_partial() {
    let (admin, _a) = one_missing().await;
    macro_rules! missing {
        ($($rpc:ident($request:expr),)*) => {
            $(
                let response = admin.$rpc(soon($request)).await.expect("a response").into_inner();
                assert_names_missing_group(stringify!($rpc), response.error);
            )*
        };
    }
    let topic = || "orders".to_owned();
    let reset = ResetOffsets { topic: topic(), ..Default::default() };
    missing! {
        list_topics(ListTopicsRequest {}),
        describe_topic(DescribeTopicRequest { topic: topic() }),
        list_groups(ListGroupsRequest {}),
        group_progress(GroupProgressRequest::default()),
        apply_operation(ApplyOperationRequest::from(Kind::RedriveDeadLetters(RedriveDeadLetters::default()))),
        list_connections(ListConnectionsRequest {}),
        list_quotas(ListQuotasRequest {}),
        list_transactions(ListTransactionsRequest::default()),
        list_timers(ListTimersRequest { topic: topic(), ..Default::default() }),
        apply_operation(ApplyOperationRequest::from(Kind::ResetOffsets(reset))),
        query_messages(QueryMessagesRequest { topic: topic(), ..Default::default() }),
    }
    let at_b = TrackMessageRequest {
        topic: topic(),
        broker_name: "broker-b".into(),
        ..Default::default()
    };
    assert_names_missing_group(
        "track",
        admin.track_message(soon(at_b)).await.unwrap().into_inner().error,
    );
    let at_a = QueryMessagesRequest {
        topic: topic(),
        broker_name: "broker-a".into(),
        ..Default::default()
    };
    let asked = admin.query_messages(later(at_a)).await.expect("a response").into_inner();
    assert_eq!(asked.error, None, "what concerns the other group alone is answered");
}

#[tokio::test]
async fn a_topic_is_changed_wherever_it_is_or_nowhere() {
    let (admin, a) = one_missing().await;
    let response = admin.put_topic(soon(put(&[]))).await.expect("a response").into_inner();
    assert_names_missing_group("put", response.error);
    assert!(a.recorded().puts.is_empty(), "nothing was begun");
    let mut elsewhere = put(&["broker-a"]);
    elsewhere.config.as_mut().expect("set").topic = "bills".into();
    let response = admin.put_topic(later(elsewhere)).await.expect("a response").into_inner();
    assert_eq!(response.error, None, "the missing group has nothing to do with it");
    assert_eq!(a.recorded().puts.len(), 1);
}

#[tokio::test]
async fn a_setting_has_one_version_everywhere() {
    let (directory, a, b) = two_groups().await;
    let known = 1 << 60;
    b.recorded().groups =
        vec![GroupConfig { group: "audit".into(), version: known, ..Default::default() }];
    let admin = fanout(directory);
    let change = GroupSpec { group: "audit".into(), fifo: Some(true), ..Default::default() };
    let response = admin.alter_spec(Request::new(change.into())).await.unwrap().into_inner();
    assert_eq!(response.error, None);
    let versions = [&a, &b].map(|fake| fake.recorded().group_puts[0].version);
    assert_eq!(versions, [known + 1; 2], "above the highest one known");

    let switch = GroupSpec { group: "audit".into(), enabled: Some(false), ..Default::default() };
    admin.alter_spec(Request::new(switch.into())).await.expect("a response");
    let version = |fake: &FakeAdmin| fake.recorded().switches[0].version;
    assert!(version(&a) > 0 && version(&a) == version(&b));
}

#[tokio::test]
async fn a_group_that_is_new_to_a_topic_gets_the_settings_of_the_others_first() {
    let (directory, a, b) = two_groups().await;
    let ordered = GroupConfig {
        group: "audit".into(),
        fifo: true,
        version: 5,
        disabled: true,
        switch_version: 7,
        ..Default::default()
    };
    a.recorded().groups = vec![ordered.clone()];
    a.scripted.state().topics = vec![topic("orders", &["broker-a"])];
    let admin = fanout(directory);
    let response = admin.put_topic(Request::new(put(&["broker-b"]))).await.expect("a response");
    assert_eq!(response.get_ref().error, None);
    assert_eq!(b.recorded().group_puts, [ordered]);
    let switch = SwitchGroup { group: "audit".into(), enabled: false, version: 7 };
    assert_eq!(b.recorded().switches, [switch]);
    assert!(a.recorded().group_puts.is_empty() && a.recorded().switches.is_empty());
    assert_eq!(
        (a.recorded().puts.len(), b.recorded().puts.len()),
        (1, 1),
        "both know the placement"
    );
}

#[tokio::test]
async fn a_topic_leaves_a_group_before_the_others_are_told() {
    let (directory, a, b) = two_groups().await;
    let mut both = topic("orders", &["broker-a", "broker-b"]);
    both.placement[1].1 = 0;
    a.scripted.state().topics = vec![both.clone()];
    b.scripted.state().topics = vec![both];
    let admin = fanout(directory);
    let retire = |broker: &str| {
        let retire =
            RetireTopic { topic: "orders".into(), broker_name: broker.into(), force: false };
        ChangeRequest { change: Some(Change::RetireTopic(retire)) }
    };
    let open = admin.change(Request::new(retire("broker-a"))).await.expect("a response");
    assert_eq!(open.into_inner().error.expect("nobody would be left").fate(), Fate::Rejected);
    let done = admin.change(Request::new(retire("broker-b"))).await.expect("a response");
    assert_eq!(done.into_inner().error, None);
    assert_eq!(b.recorded().changes.len(), 1);
    let [put] = &a.recorded().puts[..] else { panic!("the other one is told once") };
    let placed: Vec<_> = put.placement.iter().map(|p| (p.broker_name.as_str(), p.queues)).collect();
    assert_eq!(placed, [("broker-a", 2)]);
}

#[tokio::test]
async fn a_brokers_setting_is_changed_where_it_is_asked_for_under_one_version() {
    let (directory, a, b) = two_groups().await;
    let admin = fanout(directory);
    let put = async |broker_name: &str| {
        let key = "max_delay".to_owned();
        let value = Some("1h".to_owned());
        let setting = LiveSetting { key, value, broker_name: broker_name.into(), version: 0 };
        let change = Some(Change::PutLiveSetting(setting));
        let response = admin.change(Request::new(ChangeRequest { change })).await;
        response.expect("a response").into_inner().error
    };
    assert_eq!(put("broker-b").await, None);
    assert_eq!((a.recorded().changes.len(), b.recorded().changes.len()), (0, 1));
    // This leader rejects every change, which does not stop the other.
    let refused = put("").await.expect("a refusal");
    assert!(refused.message.contains("broker-a"), "{refused:?}");
    assert_eq!((a.recorded().changes.len(), b.recorded().changes.len()), (1, 2));
    let version = |change: &Change| match change {
        Change::PutLiveSetting(setting) => setting.version,
        other => panic!("{other:?}"),
    };
    assert_eq!(version(&a.recorded().changes[0]), version(&b.recorded().changes[1]));
    assert!(put("broker-x").await.expect("a refusal").message.contains("broker-x"));
}

#[tokio::test]
async fn deliveries_of_all_groups_are_one_list() {
    let (directory, ..) = two_groups().await;
    let admin = fanout(directory);
    let request = ListInFlightRequest { group: "billing".into(), ..Default::default() };
    let response =
        admin.list_in_flight(Request::new(request)).await.expect("a response").into_inner();
    let brokers: Vec<_> = response.messages.iter().map(|one| one.broker_name.as_str()).collect();
    assert_eq!((brokers, response.error), (vec!["broker-a", "broker-b"], None));
}

#[tokio::test]
async fn a_tier_call_needs_one_known_group() {
    let (directory, _a, _b) = two_groups().await;
    let admin = fanout(directory);
    for (name, reason) in [("", "several"), ("x", "is not one of")] {
        let mut request = TierStatusRequest::default();
        request.broker_name.push_str(name);
        let response = admin.tier_status(Request::new(request)).await.expect("a response");
        let error = response.into_inner().error.expect("an error");
        assert!(error.fate() == Fate::Rejected && error.message.contains(reason), "{error:?}");
    }
}
