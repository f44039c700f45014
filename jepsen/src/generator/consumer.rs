//! Generates receives and acks. Some acks are late or omitted.

use std::collections::VecDeque;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, Keys};
use crate::history::{Call, Message, Outcome, Response};

/// The shortest long-poll timeout that official clients use, in ms.
const LONG_POLL_MS: u64 = 5_000;
/// The share of responses to receives with an attempt id that are discarded, as if lost.
const LOST_RESPONSE_SHARE: f64 = 0.03;

/// A consumer group member that pops.
#[derive(Debug)]
pub struct Consumer {
    pub group: String,
    pub keys: Keys,
    /// Whether some messages are poison, which it never acks.
    pub poisoned: bool,
    pub invisible_ms: u64,
    pub wait_ms: u64,
    /// Until when it long-polls as official clients do, in ns since the start. Long polls reveal
    /// little about which messages are ready, so they stop well before the end.
    pub patient_until: u64,
    /// When it reads its group's dead-letter queue, in ns since the start.
    pub dead_letters_at: Option<u64>,
    /// Whether receives carry an attempt id, and are repeated if the response is missing or lost.
    pub names_attempts: bool,
    /// The latest receive that may be repeated, and whether it was indeterminate.
    pub last: Option<(Call, bool)>,
    /// Unprocessed deliveries: the message, its handle, and whether it is poison.
    pub held: VecDeque<(Message, u64, bool)>,
    pub turn: u32,
}

impl Consumer {
    #[must_use]
    pub fn new(group: &str, keys: Keys) -> Self {
        Self {
            group: group.into(),
            keys,
            poisoned: false,
            invisible_ms: 1_000,
            wait_ms: 20,
            patient_until: 0,
            dead_letters_at: None,
            names_attempts: false,
            last: None,
            held: VecDeque::new(),
            turn: 0,
        }
    }
}

/// Whether consumers always fail to process this message.
fn is_poison(id: Message) -> bool {
    id.count() % 97 == 41
}

impl Generator for Consumer {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let group = self.group.clone();
        if let Some((call, is_indeterminate)) = self.last.take()
            && (is_indeterminate || random.random_bool(LOST_RESPONSE_SHARE))
        {
            self.held.clear();
            return Some(call);
        }
        if let Some((id, handle, poison)) = self.held.pop_front() {
            let misbehaves = !draining;
            if poison || misbehaves && random.random_bool(0.05) {
                let extended = self.invisible_ms + self.invisible_ms / 2;
                let invisible_ms = if random.random_bool(0.5) { 0 } else { extended };
                return Some(Call::ChangeInvisible { group, id, handle, invisible_ms });
            }
            if misbehaves && random.random_bool(0.03) {
                // Simulates a crash, which abandons the held messages.
                self.held.clear();
                return None;
            }
            return Some(Call::Ack { group, id, handle });
        }
        if self.dead_letters_at.is_some_and(|at| at < now) {
            self.dead_letters_at = None;
            return Some(Call::DeadLetters { group });
        }
        self.turn += 1;
        let key = self.keys.nth(self.turn);
        let attempt_id = self.names_attempts.then(|| format!("{:016x}", random.random::<u64>()));
        let invisible_ms = self.invisible_ms;
        let wait_ms = if now < self.patient_until { LONG_POLL_MS } else { self.wait_ms };
        Some(Call::Receive { group, key, invisible_ms, wait_ms, attempt_id })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        match (call, outcome) {
            (_, Outcome::Ok(Response::Receive { deliveries, .. })) => {
                let poison = |id| self.poisoned && is_poison(id);
                self.held.extend(deliveries.iter().map(|d| (d.id, d.handle, poison(d.id))));
                let is_repeatable = self.names_attempts && !deliveries.is_empty();
                self.last = is_repeatable.then(|| (call.clone(), false));
            }
            (Call::Receive { .. }, Outcome::Unknown(_)) if self.names_attempts => {
                self.last = Some((call.clone(), true));
            }
            (Call::DeadLetters { .. }, Outcome::Failed(_)) => self.dead_letters_at = Some(0),
            _ => {}
        }
    }
}
