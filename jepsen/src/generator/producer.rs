//! Generates single and batch sends, optionally with a message group or a delay.

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, Keys, MS};
use crate::history::{Call, Message, Outcome};

/// The shortest and the longest delay, in ms.
const DELAYS: (u64, u64) = (200, 20_000);
/// Messages are due at most this long after sends end, in ms.
pub(crate) const DUE_WITHIN: u64 = 4_000;
/// The share of recalls among the operations of a producer of delayed messages.
const RECALL_SHARE: f64 = 0.05;

/// The clock parameters for delayed messages.
#[derive(Debug, Clone, Copy)]
pub struct Delays {
    /// The wall clock at time 0, in ms since the epoch.
    pub wall_start_ms: u64,
    /// When sends end, in ns since the start.
    pub ends: u64,
}

impl Delays {
    /// A random delivery time for a message sent now, in ms since the epoch.
    fn due(self, now: u64, random: &mut StdRng) -> u64 {
        let (shortest, longest) = DELAYS;
        let longest = longest.min(self.ends.saturating_sub(now) / MS + DUE_WITHIN);
        self.wall_start_ms + now / MS + random.random_range(shortest..longest)
    }
}

/// A producer of numbered messages.
#[derive(Debug)]
pub struct Producer {
    pub sender: u32,
    pub keys: Keys,
    pub batches: bool,
    /// The number of message groups that it sends to, or 0.
    pub message_groups: u32,
    pub delays: Option<Delays>,
    /// Whether it retries an indeterminate send until it succeeds.
    pub again: bool,
    /// When it extends its topic, in ns since the start, and the new number of queues.
    pub grows: Option<(u64, u32)>,
    pub next: u32,
    pub repeat: Option<Call>,
    /// Whether the send in flight is the retry of an indeterminate one.
    pub in_doubt: bool,
    pub sent: Vec<Message>,
}

impl Producer {
    #[must_use]
    pub fn new(sender: u32, keys: Keys) -> Self {
        Self {
            sender,
            keys,
            batches: false,
            message_groups: 0,
            delays: None,
            again: false,
            grows: None,
            next: 0,
            repeat: None,
            in_doubt: false,
            sent: Vec::new(),
        }
    }

    fn id(&mut self) -> Message {
        self.next += 1;
        Message::new(self.sender, self.next)
    }
}

impl Generator for Producer {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        if let Some((_, to)) = self.grows.filter(|(at, _)| *at < now) {
            return Some(Call::Extend { key: self.keys.from, from: self.keys.count, to });
        }
        if draining {
            return None;
        }
        if let Some(call) = self.repeat.take() {
            return Some(call);
        }
        if self.delays.is_some() && !self.sent.is_empty() && random.random_bool(RECALL_SHARE) {
            let id = self.sent[random.random_range(0..self.sent.len())];
            return Some(Call::Recall { id });
        }
        let batch = if self.batches && random.random_bool(0.3) { 4 } else { 1 };
        let ids: Vec<Message> = (0..batch).map(|_| self.id()).collect();
        let nth = random.random_range(0..self.keys.count);
        let deliver_at = self.delays.map(|delays| delays.due(now, random));
        let message_group = (0 < self.message_groups).then(|| {
            let of = random.random_range(0..self.message_groups);
            crate::history::message_group(self.sender, of)
        });
        // A message group stays in one queue.
        let nth = if message_group.is_some() { self.sender } else { nth };
        let key = self.keys.nth(nth);
        Some(Call::Send { key, ids, message_group, deliver_at })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        match (call, outcome) {
            (Call::Extend { to, .. }, Outcome::Ok(_)) => {
                self.keys.count = *to;
                self.grows = None;
            }
            (Call::Send { ids, .. }, Outcome::Ok(_)) if self.delays.is_some() => {
                self.sent.extend(ids);
            }
            (Call::Send { .. }, Outcome::Unknown(_)) if self.again => {
                self.repeat = Some(call.clone());
                self.in_doubt = true;
            }
            // A failed retry leaves the first attempt indeterminate.
            (Call::Send { .. }, Outcome::Failed(_)) if self.in_doubt => {
                self.repeat = Some(call.clone());
            }
            (Call::Send { .. }, _) => self.in_doubt = false,
            _ => {}
        }
    }
}
