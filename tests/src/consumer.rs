//! A simple consumer that records its receives and acks in the ledger.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jepsen::{Action, Message, Outcome, Position, Queue};
use proto::v2;

use crate::body;
use crate::ledger::Ledger;
use crate::outcome::Failure;
use crate::rpc::{Rpc, duration, resource};

/// Messages per receive: the protocol's maximum.
pub const BATCH: i32 = 32;
/// Long enough that nothing is redelivered in a test that does not ask for it, and short enough
/// that the messages of a lost response are redelivered before the test times out.
pub const INVISIBLE: Duration = Duration::from_secs(30);
/// Receives in a row at one broker group before the others have a turn.
const STREAK: usize = 32;
/// After an error, before the next access point is asked.
const PAUSE: Duration = Duration::from_millis(50);

/// One delivery of a message.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The number of the message; `None` if the body is not one of this test run.
    pub message: Option<Message>,
    pub id: String,
    pub handle: String,
    pub place: Position,
    pub attempt: u32,
    pub raw: v2::Message,
}

impl Delivery {
    /// The entry that acks this delivery.
    #[must_use]
    pub fn entry(&self) -> v2::AckMessageEntry {
        v2::AckMessageEntry {
            message_id: self.id.clone(),
            receipt_handle: self.handle.clone(),
            ..Default::default()
        }
    }
}

/// Returns the number of a message, if it belongs to this run and is unchanged.
pub type Identify = Arc<dyn Fn(&v2::Message) -> Option<Message> + Send + Sync>;

/// A member of a consumer group, reading one topic.
#[derive(Clone)]
pub struct Consumer {
    rpcs: Vec<Rpc>,
    at: usize,
    turn: usize,
    /// Consecutive non-empty receives from one broker group.
    streak: usize,
    group: String,
    topic: String,
    filter: String,
    route: Vec<v2::MessageQueue>,
    identify: Identify,
    ledger: Arc<Ledger>,
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a consumer of {} in {}", self.topic, self.group)
    }
}

impl Consumer {
    /// # Panics
    /// When there is no access point.
    #[must_use]
    pub fn new(
        access_points: &[SocketAddr],
        group: &str,
        topic: &str,
        ledger: &Arc<Ledger>,
    ) -> Self {
        assert!(!access_points.is_empty(), "a consumer needs an access point");
        Self {
            rpcs: access_points.iter().map(|a| Rpc::new(*a)).collect(),
            at: 0,
            turn: 0,
            streak: 0,
            group: group.to_owned(),
            topic: topic.to_owned(),
            filter: "*".to_owned(),
            route: Vec::new(),
            identify: Arc::new(|message| body::message(&message.body)),
            ledger: Arc::clone(ledger),
        }
    }

    /// Subscribes to these tags only.
    #[must_use]
    pub fn with_filter(mut self, filter: &str) -> Self {
        filter.clone_into(&mut self.filter);
        self
    }

    /// Recognises messages by other means than the bodies of the tests.
    #[must_use]
    pub fn identifying_by(mut self, identify: Identify) -> Self {
        self.identify = identify;
        self
    }

    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// One receive of up to `batch` messages, from the route's queues in turn. An empty result
    /// means that the poll ended without a message.
    pub async fn receive(
        &mut self,
        batch: i32,
        invisible: Duration,
        poll: Duration,
    ) -> Result<Vec<Delivery>, Failure> {
        let rpc = self.rpcs[self.at % self.rpcs.len()].clone();
        let result = self.receive_at(&rpc, batch, invisible, poll).await;
        if result.is_err() {
            self.move_on();
        }
        result
    }

    /// Switches to the next access point, which may have another route.
    fn move_on(&mut self) {
        self.at += 1;
        self.route.clear();
    }

    async fn receive_at(
        &mut self,
        rpc: &Rpc,
        batch: i32,
        invisible: Duration,
        poll: Duration,
    ) -> Result<Vec<Delivery>, Failure> {
        let began = self.ledger.now();
        if self.route.is_empty() {
            self.route = rpc.query_route(&self.topic).await?;
            assert!(!self.route.is_empty(), "a route is never empty");
        }
        let queue = self.next_queue();
        let request = v2::ReceiveMessageRequest {
            group: Some(resource(&self.group)),
            message_queue: Some(queue),
            filter_expression: Some(v2::FilterExpression {
                r#type: v2::FilterType::Tag.into(),
                expression: self.filter.clone(),
            }),
            batch_size: batch,
            invisible_duration: Some(duration(invisible)),
            ..Default::default()
        };
        let messages = rpc.receive(request, poll).await?;
        self.streak = if messages.is_empty() { 0 } else { (self.streak + 1) % STREAK };
        Ok(messages.into_iter().map(|message| self.delivered(began, message)).collect())
    }

    /// The queues in turn, but staying with one broker group for a while if it has messages:
    /// polling an empty one takes the full poll time.
    fn next_queue(&mut self) -> v2::MessageQueue {
        let broker = |queue: &v2::MessageQueue| queue.broker.as_ref().map(|b| b.name.clone());
        let last = broker(&self.route[self.turn % self.route.len()]);
        self.turn += 1;
        if (1..STREAK).contains(&self.streak) {
            for _ in 0..self.route.len() {
                if broker(&self.route[self.turn % self.route.len()]) == last {
                    break;
                }
                self.turn += 1;
            }
        }
        self.route[self.turn % self.route.len()].clone()
    }

    fn delivered(&self, began: u64, raw: v2::Message) -> Delivery {
        let properties = raw.system_properties.clone().unwrap_or_default();
        let handle: proto::ReceiptHandle = properties.receipt_handle().parse().expect("a handle");
        let queue = Queue {
            topic: self.topic.clone(),
            broker: handle.broker.to_string(),
            id: u32::try_from(properties.queue_id).expect("a queue id is not negative"),
        };
        let offset = properties.queue_offset.and_then(|o| u64::try_from(o).ok());
        let place = Position { queue, offset: offset.expect("a delivery names its offset") };
        let attempt = properties.delivery_attempt.unwrap_or(0).try_into().unwrap_or(0);
        let message = (self.identify)(&raw);
        let group = self.group.clone();
        self.ledger.record(
            began,
            match message {
                Some(message) => {
                    Action::Receive { group, message, place: Some(place.clone()), attempt }
                }
                None => Action::Garbage { group, what: format!("{} at {place}", raw.body.len()) },
            },
        );
        let handle = properties.receipt_handle.clone().unwrap_or_default();
        Delivery { message, id: properties.message_id, handle, place, attempt, raw }
    }

    /// Acks these deliveries in one call. `Ok` holds the code of each.
    pub async fn ack(&mut self, deliveries: &[Delivery]) -> Result<Vec<i32>, Failure> {
        let began = self.ledger.now();
        let entries = deliveries.iter().map(Delivery::entry).collect();
        let rpc = self.rpcs[self.at % self.rpcs.len()].clone();
        let result = rpc.ack(&self.group, &self.topic, entries).await;
        let codes: Result<Vec<i32>, Failure> = result.map(|entries| {
            entries.iter().map(|e| e.status.as_ref().map_or(0, |s| s.code)).collect()
        });
        for (at, delivery) in deliveries.iter().enumerate() {
            let fate = match &codes {
                Ok(codes) if codes[at] == i32::from(v2::Code::Ok) => Outcome::Done,
                Ok(codes) if codes[at] == i32::from(v2::Code::InvalidReceiptHandle) => {
                    Outcome::Refused
                }
                Ok(_) | Err(_) => Outcome::Unknown,
            };
            if let Some(message) = delivery.message {
                let group = self.group.clone();
                self.ledger.record(began, Action::Ack { group, message, fate });
            }
        }
        if codes.is_err() {
            self.move_on();
        }
        codes
    }

    /// Receives and acks until all acknowledged messages have been received and a poll is empty.
    /// After an error it continues at the next access point.
    ///
    /// # Panics
    /// When that takes longer than `budget`.
    pub async fn receives_everything(&mut self, budget: Duration) {
        self.drain(budget, true).await;
    }

    /// Like [`Self::receives_everything`] without the final empty poll, which takes 1.5 s.
    ///
    /// # Panics
    /// If that takes longer than `budget`.
    pub async fn catches_up(&mut self, budget: Duration) {
        self.drain(budget, false).await;
    }

    async fn drain(&mut self, budget: Duration, until_empty: bool) {
        let start = Instant::now();
        let mut last_failure = None;
        loop {
            let complete = self.ledger.received_all(&self.group);
            if complete && !until_empty {
                return;
            }
            let poll = if complete { Duration::ZERO } else { Duration::from_secs(6) };
            assert!(
                start.elapsed() < budget,
                "{} misses {} messages after {budget:?}, the first is {:?}; last failure: {last_failure:?}",
                self.group,
                self.ledger.missing(&self.group).len(),
                self.ledger.missing(&self.group).first()
            );
            match self.receive(BATCH, INVISIBLE, poll).await {
                Ok(deliveries) if deliveries.is_empty() && complete => return,
                Ok(deliveries) => self.ack_all(&deliveries, start + budget).await,
                Err(failure) => {
                    last_failure = Some(failure);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Retries the ack until the server responds for each delivery, or until `deadline`.
    async fn ack_all(&mut self, deliveries: &[Delivery], deadline: Instant) {
        while !deliveries.is_empty() && Instant::now() < deadline {
            match self.ack(deliveries).await {
                Ok(_) => return,
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Receives and acks for about this long, ignoring errors.
    pub async fn drain_for(&mut self, time: Duration) {
        let start = Instant::now();
        while start.elapsed() < time {
            match self.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await {
                Ok(deliveries) => {
                    self.ack_all(&deliveries, Instant::now() + Duration::from_secs(10)).await;
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Receives and acks until `stop` is set.
    pub async fn consume_until(&mut self, stop: tokio::sync::watch::Receiver<bool>) {
        while !*stop.borrow() {
            match self.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await {
                Ok(deliveries) => {
                    self.ack_all(&deliveries, Instant::now() + Duration::from_secs(10)).await;
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}
