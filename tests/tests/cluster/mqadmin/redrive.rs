//! Redrives and resends by selection, and the dead letters of a deleted topic.

use std::time::{Duration, Instant};

use raftmq_client::{FilterExpression, Message, SimpleConsumer};
use serde_json::json;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::messages::{config, consume, consumer, producer};
use super::shell::{Shell, assert_has};

/// Twelve orders of three customers, which `billing` has consumed and `shipping` has failed.
async fn failed_orders() -> (Cluster, SimpleConsumer, SimpleConsumer) {
    let cluster = Cluster::of(1).groups(2).set("limits.invisible_min", "1s").start().await;
    let shell = Shell(&cluster);
    for line in
        ["updateTopic -t orders -w 1", "updateTopic -t other", "updateSubGroup -g shipping -r 0"]
    {
        shell.ok(line).await;
    }
    let billing = consumer(&cluster, "billing", "orders").await;
    let shipping = consumer(&cluster, "shipping", "orders").await;
    for group in ["billing", "shipping"] {
        shell.ok(&format!("updateSubGroup -g {group}")).await;
        shell.ok(&format!("resetOffsetByTime -g {group} -t orders -s 0 --yes")).await;
    }

    let producer = producer(&cluster, "orders").await;
    for (number, customer) in (0..12).zip(["ann", "bob", "cyd"].iter().cycle()) {
        let message = Message::new("orders", format!("{customer}-{number:02}")).key(*customer);
        producer.send(message.property("amount", number.to_string())).await.expect("it is sent");
    }
    consume(&billing, 12).await;
    eventually("all are dead letters", CATCH_UP, async || {
        let _ = shipping.receive(32, Duration::from_secs(1)).await;
        let plan = shell.json("dlqRedrive -g shipping --dryRun").await;
        if plan["count"] == 12 { Ok(()) } else { Err(plan.to_string()) }
    })
    .await;
    (cluster, billing, shipping)
}

async fn bodies(consumer: &SimpleConsumer, count: usize) -> String {
    let mut bodies = consume(consumer, count).await;
    bodies.sort();
    String::from_utf8(bodies.join(&b' ')).expect("text")
}

async fn lag(shell: &Shell<'_>, group: &str) -> u64 {
    shell.json(&format!("consumerProgress -g {group}")).await["lag"].as_u64().expect("a lag")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_takes_its_selection_to_one_consumer_group_at_its_rate() {
    let (cluster, billing, shipping) = failed_orders().await;
    let shell = Shell(&cluster);

    assert_has(&shell.exits(1, "dlqRedrive -g shipping --subExpression=").await, "is empty");
    assert_has(
        &shell.exits(1, "dlqRedrive -g shipping -b now -e 2001-01-01").await,
        "must be before",
    );
    assert_eq!(shell.json("dlqRedrive -g shipping -t other").await["count"], 0);
    assert_eq!(shell.json("dlqRedrive -g shipping -e 2001-01-01").await["count"], 0);
    assert_eq!(shell.json("dlqRedrive -g shipping -t orders -k bob").await["count"], 4);
    assert_eq!([lag(&shell, "shipping").await, lag(&shell, "billing").await], [4, 0]);
    assert_eq!(bodies(&shipping, 4).await, "bob-01 bob-04 bob-07 bob-10");

    let shared = shell.json("dlqRedrive -g shipping --sql amount>9 --allGroups --yes").await;
    assert_eq!([&shared["count"], &shared["other_groups"]], [&json!(1), &json!(["billing"])]);
    assert_eq!([bodies(&shipping, 1).await, bodies(&billing, 1).await], ["cyd-11"; 2]);

    let began = Instant::now();
    assert_eq!(shell.json("dlqRedrive -g shipping --rate 2").await["count"], 7);
    assert!(began.elapsed() >= Duration::from_secs(3), "the rate holds for both broker groups");
    assert_eq!(bodies(&shipping, 7).await, "ann-00 ann-03 ann-06 ann-09 cyd-02 cyd-05 cyd-08");
    assert_eq!([lag(&shell, "shipping").await, lag(&shell, "billing").await], [0, 0]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_takes_the_originals_of_its_selection() {
    let (cluster, billing, _shipping) = failed_orders().await;
    let shell = Shell(&cluster);
    let resend = "resendMessage -g billing -t orders -k ann";

    assert_has(
        &shell.exits(1, resend).await,
        "resend 4 messages of orders to billing: confirm with --yes",
    );
    for _ in 0..2 {
        assert_eq!(shell.json(&format!("{resend} --dryRun")).await["count"], 4);
        assert_eq!(shell.json(&format!("{resend} --yes")).await["count"], 4);
        assert_eq!([lag(&shell, "billing").await, lag(&shell, "shipping").await], [4, 0]);
        assert_eq!(bodies(&billing, 4).await, "ann-00 ann-03 ann-06 ann-09");
    }

    // The copies are nothing that another consumer group loses, and a purge takes them too.
    assert_eq!(shell.json(&format!("{resend} --yes")).await["count"], 4);
    let deletion = shell.ok("deleteTopic -t orders --dryRun").await;
    assert_has(&deletion, "4 messages of orders that billing has not consumed");
    assert!(!deletion.contains("that shipping has not consumed"), "{deletion}");
    let purge = shell.ok("purgeMessages -t orders -e now --dryRun").await;
    assert_has(&purge, "24 messages (4 unread)");
    assert!(!purge.contains("resent"), "{purge}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_the_filter_of_its_consumer_group_rejects_is_not_used_up() {
    let (cluster, _billing, shipping) = failed_orders().await;
    let shell = Shell(&cluster);
    shipping.close().await;

    let builder = SimpleConsumer::builder(config(&cluster), "shipping");
    let builder = builder.subscribe("orders", FilterExpression::sql("amount < 4"));
    let narrow =
        builder.await_duration(Duration::from_millis(200)).build().await.expect("it starts");
    eventually("both broker groups know the filter", CATCH_UP, async || {
        let _ = narrow.receive(32, Duration::from_secs(60)).await;
        let plan = shell.json("dlqRedrive -g shipping --dryRun").await;
        if plan["count"] == 4 { Ok(()) } else { Err(plan.to_string()) }
    })
    .await;

    let rejected = "messages of orders that the filter of shipping rejects";
    let resend = shell.ok("resendMessage -g shipping -t orders -k bob --dryRun").await;
    assert_has(&resend, "would resend 1 messages");
    assert_has(&resend, &format!("3 {rejected}"));
    assert_has(&shell.ok("dlqRedrive -g shipping").await, &format!("8 {rejected}"));
    assert_eq!(bodies(&narrow, 4).await, "ann-00 ann-03 bob-01 cyd-02");
    assert_has(&shell.exits(1, "dlqRedrive -g shipping --allGroups --yes").await, rejected);

    narrow.close().await;
    let wide = consumer(&cluster, "shipping", "orders").await;
    eventually("the others are wanted again", CATCH_UP, async || {
        let plan = shell.json("dlqRedrive -g shipping --dryRun").await;
        if plan["count"] == 8 { Ok(()) } else { Err(plan.to_string()) }
    })
    .await;
    assert_eq!(shell.json("dlqRedrive -g shipping").await["count"], 8);
    assert_eq!(consume(&wide, 8).await.len(), 8);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_shows_the_broker_group_that_is_up() {
    let (cluster, _billing, _shipping) = failed_orders().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t later -b broker-a -w 1 -a +message.type=DELAY").await;
    shell.ok("sendMessage -t later -p soon -k ann --delayMs 3600000").await;
    shell.ok("updateTopic -t later -b broker-b -w 1").await;
    cluster.groups[1].kill();

    assert_has(&shell.ok("queryMsgByKey -t later -k ann").await, "is delayed");
    for read in ["consumerProgress -g billing", "printMsg -t orders", "topicStatus -t orders"] {
        let output = shell.exits(3, read).await;
        assert_has(&output, " broker-a ");
        assert_has(&output, "broker-b: ");
    }
    cluster.no_panics();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_wait_until_their_topic_is_back() {
    let (cluster, billing, shipping) = failed_orders().await;
    let shell = Shell(&cluster);
    billing.close().await;
    shipping.close().await;
    shell.ok("deleteTopic -t orders --yes").await;

    assert_has(
        &shell.exits(1, "dlqRedrive -g shipping").await,
        "12 dead letters whose topic orders",
    );
    shell.ok("updateTopic -t orders -w 1").await;
    assert_eq!(shell.json("dlqRedrive -g shipping --dryRun").await["stranded"], 12);

    shell.ok("resetOffsetByTime -g shipping -t orders -s 0 --yes").await;
    assert_eq!(shell.json("dlqRedrive -g shipping").await["count"], 12);
    let shipping = consumer(&cluster, "shipping", "orders").await;
    assert_eq!(consume(&shipping, 12).await.len(), 12);
    assert_eq!(shell.json("dlqRedrive -g shipping").await["count"], 0);
    cluster.finish().await;
}
