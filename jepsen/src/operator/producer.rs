//! Producers that cache a route for as long as the official clients do.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::client::Client;
use super::history::{Event, History, Outcome, Protocol};
use crate::client::body;
use crate::history::{Message, Queue};

/// The default of `pollNameServerInterval`, and the gRPC clients' refresh interval.
const ROUTE_LIFETIME: Duration = Duration::from_secs(30);

/// A repeat is this many messages old, so that many follow a change of placement.
const REPEAT_DISTANCE: u32 = 20;

#[derive(Debug)]
pub(super) struct Producer {
    number: u32,
    topic: &'static str,
    protocol: Protocol,
    client: Client,
    /// The writable queues, and when they were requested.
    route: Option<(Vec<Queue>, Instant)>,
    sends: u32,
    /// The number of its newest message that was acknowledged.
    acknowledged: u32,
}

impl Producer {
    pub(super) fn new(
        number: u32,
        topic: &'static str,
        protocol: Protocol,
        nameserver: SocketAddr,
    ) -> Self {
        let client = Client::new(protocol, nameserver, &format!("producer-{number}"));
        Self { number, topic, protocol, client, route: None, sends: 0, acknowledged: 0 }
    }

    /// Sends one message to the next queue of the route, if there is a route. Returns whether it
    /// was acknowledged.
    pub(super) async fn send(&mut self, body_bytes: usize, history: &History) -> bool {
        self.send_nth(self.sends + 1, body_bytes, history).await
    }

    /// Sends the first message that is not acknowledged, and then an older one again.
    pub(super) async fn send_and_repeat(&mut self, body_bytes: usize, history: &History) {
        if self.send_nth(self.acknowledged + 1, body_bytes, history).await {
            self.acknowledged += 1;
            let older = self.acknowledged.saturating_sub(REPEAT_DISTANCE).max(1);
            self.send_nth(older, body_bytes, history).await;
        }
    }

    async fn send_nth(&mut self, nth: u32, body_bytes: usize, history: &History) -> bool {
        if self.route.as_ref().is_none_or(|(_, since)| since.elapsed() > ROUTE_LIFETIME) {
            let since = Instant::now();
            let writable = self.client.route(self.topic).await.ok().map(|route| route.writable);
            self.route = writable.filter(|queues| !queues.is_empty()).map(|queues| (queues, since));
        }
        let Some((queues, _)) = &self.route else { return false };
        self.sends += 1;
        let queue = &queues[self.sends as usize % queues.len()];
        let id = Message::new(self.number, nth);
        let began_ms = history.now_ms();
        let outcome = Outcome::of(&self.client.send(queue, id, body::of(id, body_bytes)).await);
        let is_acknowledged = outcome == Outcome::Ok;
        let Self { topic, protocol, .. } = *self;
        history.record(Event::Send { id, topic, protocol, began_ms, outcome });
        is_acknowledged
    }
}
