//! Makes consumers dial the shared address again after a replica has crashed.
//!
//! A consumer whose pulls are all lost sends nothing until its next commit, up to 5 s later. But it
//! keeps a connection to each follower for its heartbeats, and a notification there makes it ask the
//! shared address for the member list. No replica can tell when that address has moved, or which
//! consumers were at the crashed replica, so all are notified repeatedly.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::classic::{Client, Consumer};
use tokio::time::{sleep, sleep_until};

use super::consumer::is_enabled;
use super::running_info::{Library, PUSH_CONSUMER, rebalance_notification};
use crate::server::Server;

/// How long consumers are notified after a crash. A shared address moves within this time, even
/// from a replica that hangs.
const WAKE_UP_TIME: Duration = Duration::from_secs(10);
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// A notified client asks for one member list per subscription. This spacing limits the
/// notifications of one replica to 2,000 such requests a second.
const TIME_PER_SUBSCRIPTION: Duration = Duration::from_micros(500);

/// Runs until dropped, on a broker with a shared address.
pub(crate) async fn run(server: Arc<Server>) {
    let Some(broker) = server.leaders.own_group() else { return };
    if server.config.group_address().is_none() {
        return;
    }

    let notifying = async {
        let mut crashes = server.replicas.crashes();
        while crashes.changed().await.is_ok() {
            let until = Instant::now() + WAKE_UP_TIME;
            while Instant::now() < until && is_enabled(&server) {
                // Also before the first round: a request that still reaches the dying replica blocks
                // the client's rebalance for 3 s.
                sleep(ROUND_INTERVAL).await;
                notify_all(&server, until).await;
            }
        }
    };
    tokio::join!(server.replicas.watch_all(broker), notifying);
}

async fn notify_all(server: &Server, until: Instant) {
    let is_candidate = |client: &Client| {
        Library::of(&client.language).is_some() && client.consumers.iter().any(rebalances)
    };

    let mut due = Instant::now();
    for (connection, client) in server.clients.find(is_candidate) {
        // A connection that pulls is the one to the shared address, so its client needs no other.
        if server.readers.contains(connection.id) {
            continue;
        }
        let Some(consumer) = client.consumers.iter().find(|consumer| rebalances(consumer)) else {
            continue;
        };
        connection.send(rebalance_notification(&consumer.group));

        let subscriptions = client.consumers.iter().flat_map(|consumer| &consumer.subscriptions);
        due += subscriptions.map(|_| TIME_PER_SUBSCRIPTION).sum::<Duration>();
        if due >= until {
            return;
        }
        sleep_until(due.into()).await;
    }
}

fn rebalances(consumer: &Consumer) -> bool {
    consumer.consume_type == PUSH_CONSUMER && consumer.message_model == "CLUSTERING"
}
