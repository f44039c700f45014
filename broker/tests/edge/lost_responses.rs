//! Responses that do not reach their client: their messages are released, and no others are
//! affected.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use broker_service::operations::delivery::tasks::auto_renew::renew_until;
use futures::{StreamExt, stream::FuturesUnordered};
use proto::{Timestamp, v2, v2::ReceiveMessageRequest};

use crate::{
    client::{Client, INVISIBLE, MESSAGE_NOT_FOUND, OK, message, poll},
    harness::{Node, TIMEOUT, eventually, within},
};

/// Larger than the data buffered for a client that reads slowly.
const LARGE: usize = 60_000;
/// Messages in a response that is too large to be buffered.
const MANY: usize = 20;

/// A poll as push consumers make it.
fn renewed(group: &str) -> ReceiveMessageRequest {
    ReceiveMessageRequest { auto_renew: true, ..poll(group, "t") }
}

async fn send_large(client: &Client, from: usize, count: usize) {
    for n in from..from + count {
        let mut large = message("t", &format!("id-{n}"), "");
        large.system_properties.as_mut().unwrap().queue_id = 0;
        large.body = vec![b'x'; LARGE].into();
        client.sent(&[large]).await;
    }
}

async fn send_large_in_order(client: &Client) {
    crate::ordered::put_group(client, true, 16).await;
    for n in 0..MANY {
        let mut large = message("t", &format!("id-{n:02}"), "");
        let system = large.system_properties.as_mut().unwrap();
        system.message_group = Some("one".into());
        system.message_type = v2::MessageType::Fifo.into();
        large.body = vec![b'x'; LARGE].into();
        client.sent(&[large]).await;
    }
}

fn system(message: &v2::Message) -> &v2::SystemProperties {
    message.system_properties.as_ref().unwrap()
}

/// Starts to read a response, and abandons it after the first message.
async fn abandon_response(client: &Client, poll: ReceiveMessageRequest) {
    let mut response = client.begin(poll).await;
    let status = within("the status", response.next()).await.unwrap().unwrap();
    assert!(matches!(
        status.content,
        Some(v2::receive_message_response::Content::Status(status)) if status.code == OK
    ));
    within("a message", response.next()).await.unwrap().unwrap();
}

/// Waits until no response is unconfirmed.
async fn wait_until_confirmed(node: &Node) {
    eventually("no answer is on its way", || async {
        (node.server().broker().delivery.unconfirmed_responses() == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_answer_that_is_given_up_in_the_middle_is_there_again_at_once() {
    let node = Node::start().await;
    let gone = node.slow_client("gone").await;
    let stays = node.client("stays").await;
    send_large(&stays, 0, MANY).await;
    abandon_response(&gone, renewed("g")).await;
    let again = within("all of it comes again", stays.receive_all("g", "t", MANY)).await;
    let attempts: Vec<_> = again.iter().map(|m| system(m).delivery_attempt.unwrap()).collect();
    // Messages that were written may have been seen; the rest do not count as attempted.
    assert!(attempts.iter().all(|attempt| [1, 2].contains(attempt)), "{attempts:?}");
    assert!(attempts.contains(&1) && attempts.contains(&2), "{attempts:?}");
    wait_until_confirmed(&node).await;
    node.stop().await;
}

#[tokio::test]
async fn what_was_read_to_its_end_stays_where_it_is() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let other = node.client("d").await;
    send_large(&client, 0, MANY).await;
    client.receive_all("g", "t", MANY).await;
    wait_until_confirmed(&node).await;
    let nothing = other.receive(poll("g", "t")).await;
    assert_eq!(nothing.status.code, MESSAGE_NOT_FOUND);
    node.stop().await;
}

#[tokio::test]
async fn a_long_worker_beside_polls_that_it_gives_up_keeps_its_message() {
    let node = Node::start().await;
    let client = node.slow_client("c").await;
    send_large(&client, 0, 1).await;
    let mine = client.receive(renewed("g")).await;
    assert_eq!(mine.messages.len(), 1);
    // The client cancels waiting polls, and one whose response is being written.
    for _ in 0..5 {
        drop(client.begin(renewed("g")).await);
    }
    send_large(&client, 1, MANY).await;
    abandon_response(&client, renewed("g")).await;
    let broker = node.server().broker();
    let far = Timestamp(u64::MAX);
    let held = || broker.view().renewal_candidates(far);
    let other = node.client("other").await;
    let rest = within("the rest comes again", other.receive_all("g", "t", MANY)).await;
    assert!(rest.iter().all(|m| system(m).message_id != "id-0"), "only what was given up");
    wait_until_confirmed(&node).await;
    eventually("the first message is confirmed", || async { (held().len() == 1).then_some(()) })
        .await;
    let before = held()[0].due;
    tokio::time::sleep(Duration::from_millis(5)).await;
    renew_until(&broker.delivery, far).await;
    assert!(held()[0].due > before);
    client.ack("g", "t", &mine.messages).await;
    assert_eq!(held(), []);
    node.stop().await;
}

#[tokio::test]
async fn order_is_kept_over_answers_that_are_given_up() {
    let node = Node::start().await;
    let gone = node.slow_client("gone").await;
    let stays = node.client("stays").await;
    send_large_in_order(&stays).await;
    for _ in 0..3 {
        abandon_response(&gone, poll("g", "t")).await;
        wait_until_confirmed(&node).await;
    }
    let all = within("all of it comes again", stays.receive_all("g", "t", MANY)).await;
    let ids: Vec<_> = all.iter().map(|m| system(m).message_id.clone()).collect();
    let expected: Vec<_> = (0..MANY).map(|n| format!("id-{n:02}")).collect();
    assert_eq!(ids, expected);
    assert_eq!(system(&all[0]).delivery_attempt, Some(4), "it was seen three times");
    assert_eq!(system(&all[MANY - 1]).delivery_attempt, Some(1), "nobody has seen it before");
    node.stop().await;
}

/// A delayed call arrives after its own retry.
#[tokio::test]
async fn a_late_call_takes_nothing_from_the_client_that_asked_again() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let late = node.slow_client("c").await;
    send_large_in_order(&client).await;
    let attempt = ReceiveMessageRequest { attempt_id: Some("once".into()), ..poll("g", "t") };
    let held = client.receive(attempt.clone()).await.messages;
    abandon_response(&late, attempt.clone()).await;
    wait_until_confirmed(&node).await;
    let other = node.client("other").await;
    assert_eq!(other.receive(poll("g", "t")).await.status.code, MESSAGE_NOT_FOUND);
    let again = client.receive(attempt).await.messages;
    let ids = |messages: &[v2::Message]| -> Vec<_> {
        messages.iter().map(|m| system(m).message_id.clone()).collect()
    };
    assert_eq!(ids(&again), ids(&held), "if it was no late call, the client asks again");
    let acked = client.ack("g", "t", &held).await;
    assert_eq!(acked.status.unwrap().code, OK, "the first handles are still good");
    node.stop().await;
}

#[tokio::test]
async fn many_polls_that_are_given_up_lose_nothing_and_repeat_nothing() {
    const MESSAGES: usize = 200;
    const POLLS: usize = 40;
    let node = Node::start().await;
    let nervous = node.client("nervous").await;
    let producer = node.client("p").await;
    // Polls are cancelled at varying moments while messages arrive.
    let polls: FuturesUnordered<_> = (0..POLLS)
        .map(|n| {
            let nervous = nervous.clone();
            async move {
                let response = nervous.receive(poll("g", "t"));
                let patience = Duration::from_millis(3 * n as u64);
                let kept = tokio::time::timeout(patience, response).await;
                let kept = kept.map_or(vec![], |received| received.messages);
                nervous.ack("g", "t", &kept).await;
                kept
            }
        })
        .collect();
    let (kept, ()) = tokio::join!(polls.collect::<Vec<_>>(), async {
        for n in 0..MESSAGES / 10 {
            let batch: Vec<_> = (0..10).map(|m| message("t", &format!("{n}-{m}"), "b")).collect();
            producer.sent(&batch).await;
        }
    });
    let kept: Vec<v2::Message> = kept.into_iter().flatten().collect();
    wait_until_confirmed(&node).await;
    // A response that was fully written before the cancellation waits out its invisible duration.
    node.advance_clock(INVISIBLE).await;
    let start = Instant::now();
    let mut rest = Vec::new();
    while kept.len() + rest.len() < MESSAGES && start.elapsed() < 2 * TIMEOUT {
        let received = producer.receive(poll("g", "t")).await.messages;
        producer.ack("g", "t", &received).await;
        if received.is_empty() {
            node.advance_clock(INVISIBLE).await;
        }
        rest.extend(received);
    }
    let ids: BTreeSet<_> = kept.iter().chain(&rest).map(|m| system(m).message_id.clone()).collect();
    assert_eq!((ids.len(), kept.len() + rest.len()), (MESSAGES, MESSAGES), "each of them once");
    node.stop().await;
}
