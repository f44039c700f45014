//! Ordered delivery, retries and dead letters of offloaded messages.

use std::time::Duration;

use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::consumer::Delivery;
use tests::eventually;

use super::steps::{HOUR, POLL, TOPIC, assert_all, message, number};
use super::{Site, start};
use crate::delivery::{group, receive};
use crate::remoting::messages::{Record, records};
use crate::remoting::{open_served, pull, send_back};

const GROUP: &str = "billing";
const RETRIES: &str = "%RETRY%billing";
const LETTERS: &str = "%DLQ%billing";

async fn release(site: &Site, deliveries: &[Delivery]) {
    let rpc = site.rpc().await;
    for it in deliveries {
        rpc.change_invisible_duration(GROUP, TOPIC, it.entry(), Duration::ZERO).await.unwrap();
    }
}

async fn has_dead_letters(site: &Site, expected: Vec<u64>) {
    site.retains(LETTERS, expected.len() as u64).await;
    let letters = receive(&site.cluster, "audit", LETTERS, HOUR).await;
    assert_all(letters.iter().map(|it| number(&it.raw.body)).collect(), expected);
    for letter in letters {
        let origin = letter.raw.system_properties.unwrap().dead_letter_queue.unwrap();
        assert_eq!((origin.topic.as_str(), origin.message_id), (TOPIC, letter.id));
    }
}

async fn redrive(site: &Site) -> u64 {
    tests::operation::redrive(&site.cluster.nameservers[0].rpc(), GROUP).await
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_retried_dead_lettered_and_redriven() {
    let (_store, site) = start(3, &[]).await;
    group(&site.cluster, GROUP, false, 2).await;
    // Eight are offloaded in flight, eight before their delivery, and eight not at all.
    site.send(0..8).await;
    let mut first = site.receives(GROUP, 0..8, 1).await;
    site.send(8..16).await;
    site.offload(16).await;
    site.send(16..24).await;
    first.extend(site.receives(GROUP, 8..24, 1).await);

    let (even, odd): (Vec<_>, Vec<_>) =
        first.into_iter().partition(|it| number(&it.raw.body).is_multiple_of(2));
    for delivery in even {
        site.rpc().await.give_up(GROUP, TOPIC, delivery.entry()).await.unwrap();
    }
    release(&site, &odd).await;
    release(&site, &site.receives(GROUP, (1..24).step_by(2), 2).await).await;
    has_dead_letters(&site, (0..24).collect()).await;
    assert_eq!(redrive(&site).await, 24);
    site.offload(48).await;
    site.receives(GROUP, 0..24, 1).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_messages_hold_up_no_other_dead_letters() {
    /// More than one round of the dead-letter task takes.
    const LOST: u64 = 520;
    let (store, site) = start(1, &[]).await;
    group(&site.cluster, GROUP, false, 1).await;
    site.send(0..LOST).await;
    site.offload(LOST).await;
    let objects = store.objects();
    let unreadable = site.receives(GROUP, 0..LOST, 1).await;
    site.send(LOST..LOST + 8).await;
    site.offload(LOST + 8).await;
    let readable = site.receives(GROUP, LOST..LOST + 8, 1).await;
    objects.iter().for_each(|object| std::fs::remove_file(object).unwrap());
    site.nodes()[0].restart();
    site.retains(TOPIC, LOST + 8).await;

    release(&site, &unreadable).await;
    release(&site, &readable).await;
    has_dead_letters(&site, (LOST..LOST + 8).collect()).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_groups_keep_their_order_through_retries_and_dead_letters() {
    let (_store, site) = start(1, &[]).await;
    site.cluster.topic_of(TOPIC, 1, MessageType::Fifo).await;
    group(&site.cluster, GROUP, true, 2).await;
    let ordered = |n| {
        let mut message = message(n, 100);
        let system = message.system_properties.as_mut().unwrap();
        system.set_message_type(MessageType::Fifo);
        system.message_group = Some(format!("g{}", n % 2));
        message
    };
    site.send_all((0..12).map(ordered)).await;
    site.offload(12).await;
    site.send_all((12..20).map(ordered)).await;

    let mut consumer = site.cluster.consumer(GROUP, TOPIC);
    let mut seen = Vec::new();
    // While 0 is held, only the other message group is delivered.
    let held = consumer.receive(1, HOUR, POLL).await.unwrap();
    eventually("both message groups end", CATCH_UP, async || {
        let next = consumer.receive(1, HOUR, POLL).await.unwrap();
        let n = number(&next.first().ok_or(format!("{seen:?}"))?.raw.body);
        match n {
            3 | 11 => release(&site, &next).await,
            4 => _ = site.rpc().await.give_up(GROUP, TOPIC, next[0].entry()).await.unwrap(),
            _ => _ = consumer.ack(&next).await.unwrap(),
        }
        if n == 19 {
            release(&site, &held).await;
        }
        seen.push(n);
        (n == 18).then_some(()).ok_or(format!("{seen:?}"))
    })
    .await;
    assert_eq!(seen, [1, 3, 3, 5, 7, 9, 11, 11, 13, 15, 17, 19, 0, 2, 4, 6, 8, 10, 12, 14, 16, 18]);
    has_dead_letters(&site, vec![3, 4, 11]).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_consumers_send_messages_back() {
    let (_store, site) = start(1, &[]).await;
    site.fill().await;
    let address = site.nodes()[0].addresses.client;
    let read = async |topic: &str, offset| {
        let response = open_served(address).await.ok(pull(offset).with("topic", topic)).await;
        records(response.body).remove(0)
    };
    let mut client = open_served(address).await;
    let give_up = |it: Record| send_back(it.ticket).with("originMsgId", &it.properties["UNIQ_KEY"]);
    let fail = |record| give_up(record).with("delayLevel", 1).with("maxReconsumeTimes", 1);
    // The last offloaded message of queue 0, and its first local one.
    for (retries, offset) in [(0, 19), (1, 20)] {
        client.ok(fail(read(TOPIC, offset).await)).await;
        site.retains(RETRIES, retries + 1).await;
        let retry = read(RETRIES, retries).await;
        assert_eq!((number(&retry.body), retry.reconsume_times), (4 * offset, 1));
        assert_eq!(retry.properties["RETRY_TOPIC"], TOPIC);
        client.ok(fail(retry)).await;
    }
    client.ok(give_up(read(TOPIC, 1).await)).await;
    site.offload(120).await;
    site.retains(LETTERS, 3).await;
    assert_eq!(redrive(&site).await, 3);
    site.retains(RETRIES, 5).await;
    for (offset, n) in (0..).zip([76, 80, 4]) {
        assert_eq!(number(&read(LETTERS, offset).await.body), n);
        assert_eq!(number(&read(RETRIES, 2 + offset).await.body), n);
    }
    site.cluster.finish().await;
}
