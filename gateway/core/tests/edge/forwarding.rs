//! Requests reach the current leader through failovers, and their outcome is reported accurately.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::mocks::{
    LoopbackServer, Poll, Script, ScriptedBroker, access_point, access_point_holding, client, code,
    eventually, from_client, group, name, poll, publish, send, start_broker, topic,
};
use futures::StreamExt;
use gateway_core::{LeaderError, SharedDirectory};
use proto::{
    ConsumerGroup, QueueId, QueueOffset, ReceiptHandle, TransactionId, hop, limits, produce,
    produce::produce_client::ProduceClient,
    receipt_handle::group_hash,
    session::{Answer, up},
    v2::{self, Language, receive_message_response::Content},
};
use tokio::time::timeout;
use tonic::Code;

const ORDERS: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(20);

/// A broker that leads its group, which hosts the topic, and an access point that knows it.
pub(crate) fn led_by(leader: &ScriptedBroker) -> (LoopbackServer, LoopbackServer) {
    let node = start_broker(leader);
    let (access, directory) = access_point();
    let address = node.address.as_str();
    publish(
        &directory,
        vec![group("broker-a", 1, Some(address), &[address])],
        vec![topic(ORDERS, &["broker-a"])],
    );
    (node, access)
}

/// Two members of a group, of which the first leads, and an access point that knows them.
pub(crate) struct Failover {
    pub(crate) old: LoopbackServer,
    pub(crate) new: LoopbackServer,
    pub(crate) access: LoopbackServer,
    directory: Arc<SharedDirectory>,
}

impl Failover {
    pub(crate) fn of(old: &ScriptedBroker, new: &ScriptedBroker) -> Self {
        let old = start_broker(old);
        let new = start_broker(new);
        let (access, directory) = access_point();
        let failover = Self { old, new, access, directory };
        failover.publish(1, &failover.old);
        failover
    }

    /// Makes the second member the leader.
    pub(crate) fn elect_new_leader(&self) {
        self.publish(2, &self.new);
    }

    fn publish(&self, term: u64, leader: &LoopbackServer) {
        let members = [self.old.address.as_str(), self.new.address.as_str()];
        publish(
            &self.directory,
            vec![group("broker-a", term, Some(&leader.address), &members)],
            vec![topic(ORDERS, &["broker-a"])],
        );
    }
}

/// Two broker groups with a leader each, and an access point that knows them and the topic's hosts.
fn two_groups(
    (a, b): (&ScriptedBroker, &ScriptedBroker),
    hosts: &[&str],
) -> (LoopbackServer, LoopbackServer, LoopbackServer) {
    let node_a = start_broker(a);
    let node_b = start_broker(b);
    let (access, directory) = access_point_holding(2 * TIMEOUT);
    publish(
        &directory,
        vec![
            group("broker-a", 1, Some(&node_a.address), &[&node_a.address]),
            group("broker-b", 1, Some(&node_b.address), &[&node_b.address]),
            group("broker-c", 1, None, &[]),
        ],
        if hosts.is_empty() { vec![] } else { vec![topic(ORDERS, hosts)] },
    );
    (node_a, node_b, access)
}

#[tokio::test]
async fn a_send_reaches_the_leader_with_what_the_client_said_of_itself() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    let request = from_client(send(ORDERS, "m1"));
    let response = client(&access.address).await.send_message(request).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    let state = leader.state();
    assert_eq!(state.sends, [send(ORDERS, "m1")], "byte for byte");
    let caller = &state.callers[0];
    assert!(caller.hop);
    assert_eq!(caller.client_id.as_ref().expect("set").as_str(), "client@1");
    assert_eq!((caller.language, caller.version.as_str()), (Language::Java, "5.0.0"));
    assert!(caller.remaining(Instant::now()) > Duration::from_secs(6));
}

#[tokio::test]
async fn a_send_whose_leader_dies_is_held_and_done_by_the_next() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    old.state().script.push_back(Script::Hang);
    let mut failover = Failover::of(&old, &new);
    let mut producer = client(&failover.access.address).await;
    let sent =
        tokio::spawn(async move { producer.send_message(from_client(send(ORDERS, "m1"))).await });
    eventually("the old leader has the request", || (!old.state().sends.is_empty()).then_some(()))
        .await;
    failover.old.kill();
    failover.elect_new_leader();
    let response = sent.await.expect("no panic").expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    assert_eq!(new.state().sends, [send(ORDERS, "m1")]);
}

#[tokio::test]
async fn a_send_that_cannot_be_recognised_again_ends_as_unknown() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    old.state().script.push_back(Script::Hang);
    let mut failover = Failover::of(&old, &new);
    let mut producer = client(&failover.access.address).await;
    let sent =
        tokio::spawn(async move { producer.send_message(from_client(send(ORDERS, ""))).await });
    eventually("the old leader has the request", || (!old.state().sends.is_empty()).then_some(()))
        .await;
    failover.old.kill();
    failover.elect_new_leader();
    let response = sent.await.expect("no panic").expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 50001);
    assert!(new.state().sends.is_empty());
}

#[tokio::test]
async fn a_leader_that_is_cut_off_is_left_as_soon_as_another_leads() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    old.state().script.push_back(Script::Hang);
    let failover = Failover::of(&old, &new);
    let mut producer = client(&failover.access.address).await;
    let sent =
        tokio::spawn(async move { producer.send_message(from_client(send(ORDERS, "m1"))).await });
    eventually("the old leader has the request", || (!old.state().sends.is_empty()).then_some(()))
        .await;
    failover.elect_new_leader();
    let response = sent.await.expect("no panic").expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    assert_eq!(new.state().sends.len(), 1, "the old leader never responds");
}

#[tokio::test]
async fn without_a_leader_a_send_ends_as_not_done_after_the_hold() {
    let (access, directory) = access_point();
    publish(&directory, vec![group("broker-a", 1, None, &[])], vec![topic(ORDERS, &["broker-a"])]);
    let start = Instant::now();
    let mut request = from_client(send(ORDERS, "m1"));
    request.set_timeout(2 * TIMEOUT);
    let response = timeout(TIMEOUT, client(&access.address).await.send_message(request)).await;
    let response = response.expect("the hold ends it, not its deadline").expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 50002);
    let took = start.elapsed();
    assert!(took >= Duration::from_millis(600), "{took:?}");
}

#[tokio::test]
async fn a_follower_names_the_leader() {
    let leader = ScriptedBroker::leading("broker-a");
    let leader_node = start_broker(&leader);
    let follower = ScriptedBroker::following("broker-a", Some(&leader_node.address));
    let follower_node = start_broker(&follower);
    let (access, directory) = access_point();
    // The directory is stale: it lists the follower as the leader.
    let members = [follower_node.address.as_str(), leader_node.address.as_str()];
    publish(
        &directory,
        vec![group("broker-a", 1, Some(members[0]), &members)],
        vec![topic(ORDERS, &["broker-a"])],
    );
    let request = from_client(send(ORDERS, "m1"));
    let response = client(&access.address).await.send_message(request).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    assert_eq!(leader.state().sends.len(), 1);
}

#[tokio::test]
async fn a_forwarded_request_is_never_forwarded_again() {
    let follower = ScriptedBroker::following("broker-a", Some("10.0.0.9:8081"));
    let node = start_broker(&follower);
    let mut request = from_client(send(ORDERS, "m1"));
    hop::mark(request.metadata_mut(), &name("broker-a"));
    let mut other = client(&node.address).await;
    let refused = other.send_message(request).await.expect_err("it does not lead");
    assert_eq!(refused.code(), Code::Unavailable);
    assert_eq!(hop::outcome(&refused), Some(hop::Outcome::NotDone));
    assert_eq!(hop::leader(&refused), Some("10.0.0.9:8081"));
    let mut request = from_client(send(ORDERS, "m1"));
    hop::mark(request.metadata_mut(), &name("broker-b"));
    let refused = other.send_message(request).await.expect_err("another group's request");
    assert_eq!(hop::outcome(&refused), Some(hop::Outcome::NotDone));
}

#[tokio::test]
async fn an_unknown_outcome_is_tried_again_where_that_is_safe() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    let mut producer = client(&access.address).await;
    leader.state().script.push_back(Script::LeaderError(LeaderError::Unknown));
    let response =
        producer.send_message(from_client(send(ORDERS, "m1"))).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    leader.state().script.push_back(Script::LeaderError(LeaderError::Unknown));
    let response = producer.send_message(from_client(send(ORDERS, ""))).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 50001);
}

#[tokio::test]
async fn a_leader_without_room_does_not_undo_what_may_have_been_done() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    let mut producer = client(&access.address).await;
    for (may_have_been_done, busy, told) in
        [(false, 1, 42900), (true, 2, 20000), (true, usize::MAX, 50001)]
    {
        leader.state().busy = busy;
        if may_have_been_done {
            leader.state().script.push_back(Script::LeaderError(LeaderError::Unknown));
        }
        let response = producer.send_message(from_client(send(ORDERS, "m1"))).await;
        let response = response.expect("a response").into_inner();
        assert_eq!(code(response.status.as_ref()), told);
    }
}

#[tokio::test]
async fn a_client_that_leaves_takes_its_poll_along() {
    let leader = ScriptedBroker::leading("broker-a");
    leader.state().polls = Poll::Hold;
    let (_node, access) = led_by(&leader);
    let mut consumer = client(&access.address).await;
    let stream = consumer.receive_message(from_client(poll(ORDERS, "broker-a"))).await;
    let stream = stream.expect("the headers come at once").into_inner();
    eventually("the leader holds the poll", || (leader.state().polls_held == 1).then_some(()))
        .await;
    drop(stream);
    eventually("the leader dropped it", || (leader.state().polls_dropped == 1).then_some(())).await;
}

#[tokio::test]
async fn a_poll_moves_to_the_next_leader() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    old.state().polls = Poll::Hold;
    let mut failover = Failover::of(&old, &new);
    let mut consumer = client(&failover.access.address).await;
    let stream = consumer.receive_message(from_client(poll(ORDERS, "broker-a"))).await;
    let mut stream = stream.expect("the headers come at once").into_inner();
    eventually("the leader holds the poll", || (old.state().polls_held == 1).then_some(())).await;
    failover.old.kill();
    failover.elect_new_leader();
    let first = stream.next().await.expect("a part").expect("no error");
    let Some(Content::Status(status)) = first.content else { panic!("a status comes first") };
    assert_eq!(status.code, 20000);
}

/// A client gets no empty response before a leader has checked for messages.
#[tokio::test]
async fn a_short_poll_moves_to_the_next_leader_too_however_late_it_is() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    old.state().polls = Poll::Hold;
    let mut failover = Failover::of(&old, &new);
    let mut consumer = client(&failover.access.address).await;
    let mut request = from_client(poll(ORDERS, "broker-a"));
    request.set_timeout(Duration::from_secs(3));
    let stream = consumer.receive_message(request).await;
    let mut stream = stream.expect("the headers come at once").into_inner();
    eventually("the leader holds the poll", || (old.state().polls_held == 1).then_some(())).await;
    tokio::time::sleep(2 * limits::LONG_POLL_SLACK).await;
    failover.old.kill();
    failover.elect_new_leader();
    let first = stream.next().await.expect("a part").expect("no error");
    let Some(Content::Status(status)) = first.content else { panic!("a status comes first") };
    assert_eq!(status.code, 20000);
    assert!(new.state().zero_poll_timeout);
}

#[tokio::test]
async fn an_answer_that_breaks_off_ends_with_what_came() {
    let leader = ScriptedBroker::leading("broker-a");
    leader.state().polls = Poll::Break;
    let (_node, access) = led_by(&leader);
    let mut consumer = client(&access.address).await;
    let stream = consumer.receive_message(from_client(poll(ORDERS, "broker-a"))).await;
    let parts: Vec<_> = stream.expect("the headers come at once").into_inner().collect().await;
    let parts: Vec<_> = parts.into_iter().map(|part| part.expect("no error").content).collect();
    assert!(matches!(
        parts[..],
        [Some(Content::Status(_)), Some(Content::Message(_)), Some(Content::DeliveryTimestamp(_))]
    ));
    let report = eventually("the leader hears of it", || last_report(&leader)).await;
    assert_eq!((report.passed, report.read), (1, true), "the client has what came");
    assert_eq!(leader.state().calls, [Some(call_of(report))]);
}

#[tokio::test]
async fn the_leader_hears_of_a_client_that_gives_a_poll_up() {
    let leader = ScriptedBroker::leading("broker-a");
    leader.state().polls = Poll::Hold;
    let (_node, access) = led_by(&leader);
    let mut consumer = client(&access.address).await;
    let stream = consumer.receive_message(from_client(poll(ORDERS, "broker-a"))).await;
    eventually("the leader holds the poll", || (leader.state().polls_held == 1).then_some(()))
        .await;
    assert!(last_report(&leader).is_none());
    drop(stream);
    let report = eventually("the leader hears of it", || last_report(&leader)).await;
    assert_eq!((report.passed, report.read), (0, false));
    assert_eq!(leader.state().calls, [Some(call_of(report))]);
}

/// The last delivery report that the leader received.
fn last_report(leader: &ScriptedBroker) -> Option<Answer> {
    let state = leader.state();
    let mut said = state.sessions.iter().flatten().filter_map(|event| match event {
        up::Event::Answered(answered) => answered.answers.last().copied(),
        _ => None,
    });
    said.next_back()
}

/// The call id of a report, as the tests' access point assigns it.
fn call_of(report: Answer) -> hop::CallId {
    hop::CallId { access_point: 7, number: report.call }
}

#[tokio::test]
async fn each_attempt_of_a_poll_is_a_call_of_its_own() {
    let leader = ScriptedBroker::leading("broker-a");
    leader.state().script.push_back(Script::LeaderError(LeaderError::Unknown));
    let (_node, access) = led_by(&leader);
    let mut consumer = client(&access.address).await;
    let stream = consumer.receive_message(from_client(poll(ORDERS, "broker-a"))).await;
    let parts: Vec<_> = stream.expect("the headers come at once").into_inner().collect().await;
    assert_eq!(parts.len(), 1);
    let calls = leader.state().calls.clone();
    assert_eq!(calls.len(), 2);
    assert_ne!(calls[0], calls[1]);
    let report = eventually("the leader hears of the first", || last_report(&leader)).await;
    assert_eq!((Some(call_of(report)), report.read), (calls[0], false));
}

#[tokio::test]
async fn a_poll_without_a_leader_ends_with_one_status() {
    let (access, directory) = access_point();
    publish(&directory, vec![group("broker-a", 1, None, &[])], vec![topic(ORDERS, &["broker-a"])]);
    let mut request = poll(ORDERS, "broker-a");
    request.long_polling_timeout = Some(prost_types::Duration { seconds: 1, nanos: 0 });
    let mut consumer = client(&access.address).await;
    let parts: Vec<_> = consumer
        .receive_message(from_client(request))
        .await
        .expect("the headers come at once")
        .into_inner()
        .collect()
        .await;
    let statuses: Vec<_> = parts
        .into_iter()
        .filter_map(|part| match part.expect("gRPC OK").content {
            Some(Content::Status(status)) => Some(status.code),
            _ => None,
        })
        .collect();
    assert_eq!(statuses, [50002]);
}

#[tokio::test]
async fn messages_that_may_go_anywhere_take_turns_among_the_groups_with_a_leader() {
    let a = ScriptedBroker::leading("broker-a");
    let b = ScriptedBroker::leading("broker-b");
    let (_node_a, _node_b, access) = two_groups((&a, &b), &["broker-a", "broker-b", "broker-c"]);
    let mut producer = client(&access.address).await;
    for n in 0..60 {
        let request = from_client(send(ORDERS, &format!("m{n}")));
        let response = producer.send_message(request).await.expect("a response");
        assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    }
    let shares = (a.state().sends.len(), b.state().sends.len());
    assert!(shares.0 + shares.1 == 60 && shares.0.abs_diff(shares.1) < 30, "{shares:?}");
}

#[tokio::test]
async fn a_group_that_just_lost_its_leader_is_passed_over() {
    let a = ScriptedBroker::leading("broker-a");
    let b = ScriptedBroker::leading("broker-b");
    let (mut node_a, _node_b, access) = two_groups((&a, &b), &["broker-a", "broker-b"]);
    node_a.kill();
    let mut producer = client(&access.address).await;
    for n in 0..4 {
        let mut request = from_client(send(ORDERS, &format!("m{n}")));
        request.set_timeout(2 * TIMEOUT);
        let response = timeout(TIMEOUT, producer.send_message(request)).await;
        let response = response.expect("it is not held").expect("a response");
        assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    }
    assert_eq!(b.state().sends.len(), 4);
}

pub(crate) fn handle(broker: &str) -> String {
    let group: ConsumerGroup = "billing".parse().expect("valid");
    ReceiptHandle {
        broker: name(broker),
        topic: ORDERS.parse().expect("valid"),
        queue: QueueId(0),
        offset: QueueOffset(1),
        delivery: 1,
        group_hash: group_hash(&group),
    }
    .to_string()
}

#[tokio::test]
async fn receipt_handles_find_their_group() {
    let a = ScriptedBroker::leading("broker-a");
    let b = ScriptedBroker::leading("broker-b");
    let (_node_a, _node_b, access) = two_groups((&a, &b), &[]);
    let handles = [handle("broker-b"), "garbage".into(), handle("broker-a")];
    let entries = handles
        .iter()
        .map(|handle| v2::AckMessageEntry { receipt_handle: handle.clone(), ..Default::default() });
    let request = v2::AckMessageRequest { entries: entries.collect(), ..Default::default() };
    let mut consumer = client(&access.address).await;
    let response =
        consumer.ack_message(from_client(request)).await.expect("a response").into_inner();
    let codes: Vec<_> = response.entries.iter().map(|e| code(e.status.as_ref())).collect();
    assert_eq!(codes, [20000, 40013, 20000]);
    assert_eq!(code(response.status.as_ref()), 30000);

    let request = v2::ChangeInvisibleDurationRequest {
        receipt_handle: "garbage".into(),
        ..Default::default()
    };
    let response = consumer.change_invisible_duration(from_client(request)).await;
    let response = response.expect("a response").into_inner();
    assert_eq!(code(response.status.as_ref()), 40013);
    assert_eq!(response.receipt_handle, "garbage", "a client keeps what it has");
}

#[tokio::test]
async fn clients_name_themselves() {
    let (access, _directory) = access_point();
    let mut anonymous = client(&access.address).await;
    let response = anonymous.send_message(send(ORDERS, "m1")).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 40017);
}

/// A request to commit the transaction `id`.
fn end(id: &str) -> v2::EndTransactionRequest {
    v2::EndTransactionRequest {
        topic: Some(v2::Resource { name: ORDERS.into(), ..Default::default() }),
        transaction_id: id.into(),
        resolution: v2::TransactionResolution::Commit.into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn the_end_of_a_transaction_goes_to_the_broker_that_its_id_names() {
    let a = ScriptedBroker::leading("broker-a");
    let b = ScriptedBroker::leading("broker-b");
    let a_node = start_broker(&a);
    let b_node = start_broker(&b);
    let (access, directory) = access_point();
    let groups = [("broker-a", &a_node.address), ("broker-b", &b_node.address)];
    let groups = groups.map(|(name, at)| group(name, 1, Some(at), &[at]));
    publish(&directory, groups.to_vec(), vec![topic(ORDERS, &["broker-a", "broker-b"])]);
    // The request is retried after an unknown outcome.
    b.state().script.push_back(Script::LeaderError(LeaderError::Unknown));
    let id = TransactionId { broker: name("broker-b"), number: 7 }.to_string();
    let mut producer = client(&access.address).await;
    let response = producer.end_transaction(from_client(end(&id))).await.expect("a response");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    assert_eq!(b.state().ends, [end(&id), end(&id)]);
    assert!(a.state().ends.is_empty());
    for blank in ["", "something"] {
        let response = producer.end_transaction(from_client(end(blank))).await.expect("a response");
        assert_eq!(code(response.get_ref().status.as_ref()), 40008);
    }
}

#[tokio::test]
async fn sends_in_a_stream_are_answered_one_by_one() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    let one = |id, topic| {
        let messages = send(topic, "m").messages;
        produce::Send { id, messages, ..Default::default() }
    };
    let sends = [
        produce::Sends { sends: vec![one(7, ORDERS), one(8, "no-such-topic")] },
        produce::Sends { sends: vec![one(9, ORDERS)] },
    ];
    let mut request = from_client(tokio_stream::iter(sends));
    request.metadata_mut().remove("grpc-timeout");
    let mut producer = ProduceClient::connect(format!("http://{}", access.address)).await.unwrap();
    let parts: Vec<_> = producer.open(request).await.unwrap().into_inner().collect().await;
    let mut codes: Vec<_> = parts
        .into_iter()
        .flat_map(|part| part.unwrap().results)
        .map(|one| (one.id, code(one.response.unwrap().status.as_ref())))
        .collect();
    codes.sort_unstable();
    assert_eq!(codes, [(7, 20000), (8, 40402), (9, 20000)]);
    assert_eq!(leader.state().sends.len(), 2);
}

#[tokio::test]
async fn a_stream_of_sends_needs_a_name() {
    let (access, _directory) = access_point();
    let mut producer = ProduceClient::connect(format!("http://{}", access.address)).await.unwrap();
    let refused = producer.open(tokio_stream::iter([produce::Sends::default()])).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
}

/// Sends until one came over the stream, which does not carry the client's version.
async fn open_the_stream(access: &LoopbackServer, leader: &ScriptedBroker) {
    let mut producer = client(&access.address).await;
    for _ in 0..1000 {
        producer.send_message(from_client(send(ORDERS, "m0"))).await.expect("a response");
        if leader.state().callers.last().is_some_and(|caller| caller.version.is_empty()) {
            return;
        }
    }
    panic!("no send came over the stream");
}

#[tokio::test]
async fn sends_share_a_stream_and_do_not_wait_for_each_other() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    open_the_stream(&access, &leader).await;
    leader.state().script.push_back(Script::Hang);
    let mut producer = client(&access.address).await;
    let mut stuck = producer.clone();
    tokio::spawn(async move { stuck.send_message(from_client(send(ORDERS, "m1"))).await });
    eventually("the first send hangs", || leader.state().script.is_empty().then_some(())).await;

    let response = producer.send_message(from_client(send(ORDERS, "m2"))).await.expect("OK");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    let state = leader.state();
    assert_eq!(state.sends.last(), Some(&send(ORDERS, "m2")));
    let caller = state.callers.last().expect("a send");
    assert_eq!(caller.client_id.as_ref().expect("set").as_str(), "client@1");
    assert!(caller.hop && caller.version.is_empty() && caller.language == Language::Java);
    assert!(caller.remaining(Instant::now()) > Duration::from_secs(6));
}

#[tokio::test]
async fn a_streamed_send_follows_the_hint_of_a_former_leader() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    let failover = Failover::of(&old, &new);
    open_the_stream(&failover.access, &old).await;
    old.state().script.push_back(Script::LeaderError(LeaderError::NotLeader {
        leader: Some(failover.new.address.clone()),
    }));
    let mut producer = client(&failover.access.address).await;
    let response = producer.send_message(from_client(send(ORDERS, "m1"))).await.expect("OK");
    assert_eq!(code(response.get_ref().status.as_ref()), 20000);
    assert_eq!(new.state().sends, [send(ORDERS, "m1")]);
}
