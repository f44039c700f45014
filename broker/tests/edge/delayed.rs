//! Delayed sends and RecallMessage: delivery times, recall handles and rejections.

use std::time::Duration;

use proto::{
    Timestamp,
    admin::{ListTimersRequest, Timer, TimerPlace},
    clock::wall_now,
    v2::{Message, MessageType, RecallMessageRequest},
};

use crate::{
    client::{Client, MESSAGE_NOT_FOUND, OK, message, poll, resource},
    harness::{Node, eventually},
};

const BAD_REQUEST: i32 = 40000;
const PRECONDITION_FAILED: i32 = 42800;
/// The clock is moved to this long before a due time, so that an early delivery would show.
const LEAD: Duration = Duration::from_secs(1);

fn delayed(topic: &str, id: &str, due: Timestamp) -> Message {
    let mut message = message(topic, id, id);
    let system = message.system_properties.as_mut().unwrap();
    system.message_type = MessageType::Delay.into();
    system.delivery_timestamp = Some(due.into());
    message
}

fn ahead(seconds: u64) -> Timestamp {
    wall_now().plus(Duration::from_secs(seconds))
}

/// Sends one delayed message, and returns its recall handle.
async fn sent(client: &Client, message: Message) -> String {
    let response = client.sent(&[message]).await;
    let handle = response.entries[0].recall_handle.clone();
    assert!(!handle.is_empty(), "a delayed message has a handle: {response:?}");
    handle
}

/// Returns the code and the message id of the response.
async fn recall(client: &Client, topic: &str, handle: &str) -> (i32, String) {
    let topic = Some(resource(topic));
    let request = client.request(RecallMessageRequest { topic, recall_handle: handle.into() });
    let response = client.rpc.clone().recall_message(request).await.unwrap().into_inner();
    (response.status.unwrap().code, response.message_id)
}

#[tokio::test]
async fn a_delayed_message_appears_at_its_time_and_says_which_it_was() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let due = ahead(3600);
    sent(&client, delayed("t", "later", due)).await;
    client.sent(&[message("t", "now", "now")]).await;
    assert_eq!(client.receive(poll("g", "t")).await.bodies(), ["now"], "the other one waits");
    node.advance_clock_to(due.minus(LEAD)).await;
    let received = client.receive_next(poll("g", "t")).await;
    assert_eq!(received.bodies(), ["later"]);
    assert!(wall_now() >= due, "not before its time");
    let system = received.messages[0].system_properties.as_ref().unwrap();
    assert_eq!(system.delivery_timestamp, Some(due.into()));
    assert_eq!(system.message_type, i32::from(MessageType::Delay));
    assert_eq!((system.queue_offset, system.delivery_attempt), (Some(1), Some(1)));
    node.stop().await;
}

#[tokio::test]
async fn a_time_that_has_passed_means_now() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let past = Timestamp(wall_now().0 - 20_000);
    let response = client.sent(&[delayed("t", "past", past)]).await;
    assert_eq!(response.entries[0].recall_handle, "", "there is nothing to take back");
    let received = client.receive(poll("g", "t")).await;
    assert_eq!(received.bodies(), ["past"]);
    let system = received.messages[0].system_properties.as_ref().unwrap();
    assert_eq!(system.delivery_timestamp, Some(past.into()), "told as it was asked for");
    node.stop().await;
}

#[tokio::test]
async fn a_recalled_message_never_appears_and_the_others_do() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let due = ahead(3600);
    let batch: Vec<Message> = (0..3).map(|n| delayed("t", &format!("id-{n}"), due)).collect();
    let response = client.sent(&batch).await;
    let handles: Vec<String> =
        response.entries.iter().map(|entry| entry.recall_handle.clone()).collect();
    // Another client can recall it, because the handle is self-contained.
    let other = node.client("other").await;
    for _ in 0..2 {
        let response = recall(&other, "t", &handles[1]).await;
        assert_eq!(response, (OK, "id-1".to_owned()), "also when it is repeated");
    }
    node.advance_clock_to(due).await;
    let received = client.receive_all("g", "t", 2).await;
    let bodies: Vec<_> = received.iter().map(|m| String::from_utf8_lossy(&m.body)).collect();
    assert_eq!(bodies, ["id-0", "id-2"]);
    assert_eq!(
        recall(&client, "t", &handles[0]).await.0,
        PRECONDITION_FAILED,
        "it is in its queue"
    );
    client.ack("g", "t", &received).await;
    assert_eq!(client.receive(poll("g", "t")).await.status.code, MESSAGE_NOT_FOUND);
    node.stop().await;
}

#[tokio::test]
async fn a_repeated_delayed_send_gets_the_first_handle() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let message = delayed("t", "id", ahead(3600));
    let first = sent(&client, message.clone()).await;
    assert_eq!(sent(&client, message).await, first);
    node.stop().await;
}

#[tokio::test]
async fn a_wrong_handle_recalls_nothing() {
    let node = Node::start().await;
    let client = node.client("c").await;
    client.sent(&[message("other", "id", "body")]).await;
    let handle = sent(&client, delayed("t", "id", ahead(3600))).await;
    let mut mutilated = handle.clone();
    mutilated.replace_range(10..11, if &handle[10..11] == "A" { "B" } else { "A" });
    for (topic, handle) in [
        ("t", ""),
        ("t", "garbage!"),
        ("t", "bm9uc2Vuc2U"),
        ("t", mutilated.as_str()),
        ("other", handle.as_str()),
    ] {
        let (code, id) = recall(&client, topic, handle).await;
        assert_eq!((code, id.as_str()), (BAD_REQUEST, ""), "{topic} {handle:?}");
    }
    assert_eq!(recall(&client, "t", &handle).await.0, OK, "the right one still does");
    node.stop().await;
}

#[tokio::test]
async fn delayed_messages_and_recalls_survive_a_restart() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let due = ahead(3600);
    let recalled = sent(&client, delayed("t", "recalled", due)).await;
    let kept = sent(&client, delayed("t", "kept", due)).await;
    assert_eq!(recall(&client, "t", &recalled).await.0, OK);

    let node = node.restart().await;
    let client = node.client("c").await;
    assert_eq!(recall(&client, "t", &recalled).await, (OK, "recalled".to_owned()));
    node.advance_clock_to(due).await;
    let received = client.receive_all("g", "t", 1).await;
    assert_eq!(received[0].body, "kept");
    assert_eq!(recall(&client, "t", &kept).await.0, PRECONDITION_FAILED);
    node.stop().await;
}

/// The broker is down when they are due. Afterwards they are delivered by due time, then in send
/// order, and rate-limited so that they do not monopolise the log.
#[tokio::test]
async fn what_an_outage_left_behind_comes_in_order_and_no_faster_than_allowed() {
    const COUNT: u64 = 1200;
    // Three commands, a second apart.
    const PER_SECOND: u32 = 500;
    let node = Node::with(|config| {
        config.auto_create_queues = 1;
        config.limits.timers_per_second = PER_SECOND;
    })
    .await;
    let client = node.client("c").await;
    let first = ahead(3600);
    let due = |n: u64| first.plus(Duration::from_millis((COUNT - n) / 4));
    let batches: Vec<u64> = (0..COUNT).collect();
    for batch in batches.chunks(100) {
        let batch: Vec<Message> =
            batch.iter().map(|n| delayed("t", &n.to_string(), due(*n))).collect();
        client.sent(&batch).await;
    }
    let restarted = due(0);
    let node = node.restart_at(restarted).await;

    let view = node.server().broker().view();
    let topic = "t".parse().unwrap();
    let queue = proto::QueueId(0);
    let fired = eventually("all have fired", || async {
        let (_, entries) = view.queue_entries(&topic, queue, proto::QueueOffset(0), 2000).unwrap();
        (entries.len() as u64 == COUNT).then_some(entries)
    })
    .await;
    let mut expected: Vec<u64> = (0..COUNT).collect();
    expected.sort_by_key(|n| (due(*n), *n));
    let number = |entry: &broker_state::machine::QueueEntry| -> u64 {
        let body = view.decode_message(entry.position, entry.len).unwrap().body;
        str::from_utf8(&body).unwrap().parse().unwrap()
    };
    assert_eq!(fired.iter().map(number).collect::<Vec<_>>(), expected);
    // A pause counts from before the proposal, so the first command's stamp is no safe start.
    for (entry, number) in fired.iter().zip(0..) {
        let earliest = restarted.plus(Duration::from_secs((number / PER_SECOND).into()));
        assert!(entry.visible >= earliest, "{number} came at {}, before {earliest}", entry.visible);
    }
    node.stop().await;
}

/// Lists all delayed messages of the topic, in pages of two.
async fn listed(client: &Client, within: (u64, u64)) -> Vec<Timer> {
    let mut all = Vec::new();
    let mut from = TimerPlace { due_ms: within.0, number: 0 };
    loop {
        let request = ListTimersRequest {
            topic: "t".into(),
            from_ms: from.due_ms,
            from_number: from.number,
            until_ms: within.1,
            max: 2,
            ..Default::default()
        };
        let response = client.admin().list_timers(request).await.unwrap().into_inner();
        assert_eq!(response.error, None);
        let queue_page = response.stretches.into_iter().next().expect("of the one broker group");
        assert!(queue_page.timers.len() <= 2);
        all.extend(queue_page.timers);
        match queue_page.next {
            Some(next) => from = next,
            None => return all,
        }
    }
}

#[tokio::test]
async fn what_waits_is_listed_with_what_takes_it_back() {
    let node = Node::start().await;
    let client = node.client("c").await;
    let near = ahead(3600);
    let far = ahead(7200);
    sent(&client, delayed("t", "far", far)).await;
    let batch: Vec<Message> = (0..4).map(|n| delayed("t", &format!("near-{n}"), near)).collect();
    client.sent(&batch).await;
    sent(&client, delayed("other", "elsewhere", near)).await;
    let all = listed(&client, (0, 0)).await;
    let ids: Vec<_> = all.iter().map(|timer| timer.message_id.as_str()).collect();
    assert_eq!(ids, ["near-0", "near-1", "near-2", "near-3", "far"], "as they will be delivered");
    assert_eq!((all[0].due_ms, all[4].due_ms), (near.0, far.0));
    assert!(all.iter().all(|timer| timer.sent_ms > 0 && timer.message_bytes > 0));
    assert_eq!(listed(&client, (near.0 + 1, 0)).await.len(), 1);
    assert_eq!(listed(&client, (0, far.0)).await.len(), 4);

    let (code, id) = recall(&client, "t", &all[1].recall_handle).await;
    assert_eq!((code, id.as_str()), (OK, "near-1"));
    let left = listed(&client, (0, 0)).await;
    assert_eq!(
        left.iter().map(|t| t.message_id.as_str()).collect::<Vec<_>>(),
        ["near-0", "near-2", "near-3", "far"]
    );

    let request = ListTimersRequest { topic: "absent".into(), ..Default::default() };
    let absent = client.admin().list_timers(request).await.unwrap().into_inner();
    assert!(absent.error.expect("it is refused").message.contains("does not exist"));
    node.stop().await;
}
