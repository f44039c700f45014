//! Acknowledgements of single messages travel to the leader over a stream.

use std::time::{Duration, Instant};

use futures::future::join_all;
use gateway_core::LeaderError;
use proto::v2::{self, messaging_service_client::MessagingServiceClient};
use tonic::transport::Channel;

use crate::forwarding::{Failover, handle, led_by};
use crate::mocks::{Script, ScriptedBroker, client, code, eventually, from_client};

const OK: i32 = v2::Code::Ok as i32;

type Client = MessagingServiceClient<Channel>;

async fn ack(mut consumer: Client, message_id: String) -> v2::AckMessageResponse {
    let receipt_handle = handle("broker-a");
    let entry = v2::AckMessageEntry { message_id, receipt_handle, ..Default::default() };
    let request = v2::AckMessageRequest { entries: vec![entry], ..Default::default() };

    consumer.ack_message(from_client(request)).await.expect("a response").into_inner()
}

/// Only a call of its own carries the client's version to the leader.
fn was_last_call_streamed(leader: &ScriptedBroker) -> bool {
    leader.state().callers.last().is_some_and(|caller| caller.version.is_empty())
}

async fn open_stream(consumer: &Client, leader: &ScriptedBroker) {
    for _ in 0..1000 {
        ack(consumer.clone(), "m0".to_owned()).await;
        if was_last_call_streamed(leader) {
            return;
        }
    }
    panic!("no acknowledgement came over the stream");
}

#[tokio::test]
async fn each_acknowledgement_gets_its_own_result_while_another_hangs() {
    let leader = ScriptedBroker::leading("broker-a");
    let (_node, access) = led_by(&leader);
    let consumer = client(&access.address).await;
    open_stream(&consumer, &leader).await;

    leader.state().script.push_back(Script::Hang);
    let stuck = tokio::spawn(ack(consumer.clone(), "stuck".to_owned()));
    eventually("the first one hangs", || leader.state().script.is_empty().then_some(())).await;

    let ids = Vec::from_iter((0..200).map(|number| format!("m{number}")));
    let responses = join_all(ids.iter().map(|id| ack(consumer.clone(), id.clone()))).await;
    for (id, response) in ids.iter().zip(responses) {
        assert_eq!(code(response.status.as_ref()), OK);
        assert_eq!(&response.entries[0].message_id, id);
    }
    stuck.abort();

    assert!(was_last_call_streamed(&leader));
    let caller = leader.state().callers.pop().expect("a call");
    assert!(caller.hop);
    assert!(caller.remaining(Instant::now()) < Duration::from_secs(8), "the client's deadline");
}

#[tokio::test]
async fn an_acknowledgement_whose_leader_dies_is_done_by_the_next() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    let mut failover = Failover::of(&old, &new);
    let consumer = client(&failover.access.address).await;
    open_stream(&consumer, &old).await;

    old.state().script.push_back(Script::Hang);
    let acknowledged = tokio::spawn(ack(consumer, "m1".to_owned()));
    eventually("the old leader has it", || old.state().script.is_empty().then_some(())).await;
    failover.old.kill();
    failover.elect_new_leader();

    let response = acknowledged.await.expect("no panic");
    assert_eq!(code(response.status.as_ref()), OK);
    assert_eq!(new.state().callers.len(), 1);
}

#[tokio::test]
async fn an_acknowledgement_follows_the_hint_of_a_former_leader() {
    let old = ScriptedBroker::leading("broker-a");
    let new = ScriptedBroker::leading("broker-a");
    let failover = Failover::of(&old, &new);
    let consumer = client(&failover.access.address).await;
    open_stream(&consumer, &old).await;

    let leader = Some(failover.new.address.clone());
    old.state().script.push_back(Script::LeaderError(LeaderError::NotLeader { leader }));
    let response = ack(consumer, "m1".to_owned()).await;

    assert_eq!(code(response.status.as_ref()), OK);
    assert!(was_last_call_streamed(&old));
    assert_eq!(new.state().callers.len(), 1);
}
