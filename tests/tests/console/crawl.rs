//! Runs `crawl.js` and `layout.js` against a cluster whose pages show all their links and buttons.

use std::time::Duration;

use jepsen::client::message::timestamp;
use proto::clock::wall_now;
use proto::v2::{self, MessageType};
use tests::cluster::CATCH_UP;
use tests::network::on_loopback_only;
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc, duration, resource};
use tests::security::Secured;
use tests::{Cluster, browser, eventually};

use crate::{console_url, run};

const HOUR: Duration = Duration::from_hours(1);
/// The list of timers has a second page with this many.
const TIMERS: u32 = 51;
/// Longer than a line of a table.
const BODY: &str = r#"{"order":1001,"customer":"ann","items":[{"sku":"A-17","quantity":2},{"sku":"B-2","quantity":1}],"note":"leave it at the door"}"#;

#[test]
fn console_links_and_forms_work_and_reach_every_route() {
    run_on_busy_cluster("crawl::console_links_and_forms_work_and_reach_every_route", "crawl.js");
}

#[test]
fn console_fits_a_small_screen() {
    run_on_busy_cluster("crawl::console_fits_a_small_screen", "layout.js");
}

fn run_on_busy_cluster(test_name: &str, script: &str) {
    // Installed while there is a network.
    let modules = browser::installed().join("node_modules");

    on_loopback_only(test_name, async {
        let plan = Cluster::of(3).set("transaction.timeout", "1h").set("log.retention_grace", "0s");
        let secured = Secured::start(plan, &["console=127.0.0.1:0"]).await;
        create_resources(&secured).await;

        let cluster = &secured.cluster;
        let nameserver = &cluster.nameservers[0];
        let rpc = nameserver.rpc().signing(Some(secured.admin.clone()));
        send_orders(&rpc).await;
        consume_orders(&rpc).await;
        eventually("the hold is found", CATCH_UP, async || {
            let status = secured.admin("topicStatus -t archive").await;
            if status.contains("forgetTopic") { Ok(()) } else { Err(status) }
        })
        .await;

        let variables = [
            format!("CONSOLE={}", console_url(|| nameserver.process().log()).await),
            format!("SECURITY_DIR={}", secured.file("").display()),
            format!("NODE_PATH={}", modules.display()),
        ];
        run(script, cluster.scratch.path(), &variables).await;
        cluster.no_panics();
    });
}

async fn create_resources(secured: &Secured) {
    for command in [
        "updateTopic -t orders -w 1 -a +message.type=MIXED",
        "updateTopic -t chat -w 1 -a +message.type=LITE",
        "updateSubGroup -g billing",
        "updateSubGroup -g gateway --attributes +lite.bind.topic=chat",
        "sendMessage -t chat -p hello --liteTopic ann",
        // `retired` keeps a message past its retention time.
        "updateTopic -t archive -w 1",
        "updateSubGroup -g retired",
        "resetOffsetByTime -g retired -t archive -s 0 --yes",
        "sendMessage -t archive -p hello",
        "updateTopic -t archive --retentionMs 1",
    ] {
        secured.admin(command).await;
    }

    secured.user("shop", &["Topic:orders"]).await;
}

async fn send_orders(rpc: &Rpc) {
    let counts =
        [(MessageType::Normal, 5), (MessageType::Transaction, 2), (MessageType::Delay, TIMERS)];
    let kinds = counts.into_iter().flat_map(|(kind, count)| (0..count).map(move |_| kind));

    for (number, kind) in (0..).zip(kinds) {
        let mut message = normal_message("orders", jepsen::Message::new(1, number), BODY.into());
        let system = message.system_properties.as_mut().expect("system properties");
        system.set_message_type(kind);
        if kind == MessageType::Delay {
            system.delivery_timestamp = Some(timestamp(wall_now().plus(HOUR).0));
        }

        rpc.send(&[message], DEADLINE).await.expect("a send");
    }
}

/// Leaves one message consumed, two dead-lettered, one in flight and one undelivered.
async fn consume_orders(rpc: &Rpc) {
    let request = v2::ReceiveMessageRequest {
        group: Some(resource("billing")),
        message_queue: rpc.query_route("orders").await.expect("a route").pop(),
        batch_size: 4,
        invisible_duration: Some(duration(HOUR)),
        ..Default::default()
    };
    let received = rpc.receive(request, CATCH_UP / 3).await.expect("a receive");
    assert_eq!(received.len(), 4);

    rpc.ack("billing", "orders", vec![ack_entry(&received[0])]).await.expect("an ack");
    for message in &received[1..3] {
        rpc.give_up("billing", "orders", ack_entry(message)).await.expect("a dead letter");
    }
}

fn ack_entry(message: &v2::Message) -> v2::AckMessageEntry {
    let system = message.system_properties.as_ref().expect("system properties");

    v2::AckMessageEntry {
        message_id: system.message_id.clone(),
        receipt_handle: system.receipt_handle().to_owned(),
        ..Default::default()
    }
}
