//! Generates receives and acks. Some acks are late or omitted.

use std::collections::VecDeque;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Client, Keys};
use crate::history::{Answer, Call, Message, Outcome};

/// How long a patient consumer waits for a message, in ms: the least that official clients ask for.
const PATIENCE_MS: u64 = 5_000;
/// Of the answers to receives that are named, this share is lost before anybody looks at them.
const LOST: f64 = 0.03;

/// A member of a consumer group that pops.
#[derive(Debug)]
pub struct Consumer {
    pub group: String,
    pub keys: Keys,
    /// Has messages that it never gets done.
    pub poisoned: bool,
    pub invisible_ms: u64,
    pub wait_ms: u64,
    /// Until when it waits as long as official clients do, in ns since the start. Whoever waits long shows
    /// little of what is ready, so nobody does towards the end.
    pub patient_until: u64,
    /// When it reads the dead-letter queue of its group, in ns since the start; never if absent.
    pub dead_letters_at: Option<u64>,
    /// Names its receives, and repeats one whose answer it did not get, or lost.
    pub names_attempts: bool,
    /// The receive whose answer it has or waits for, and whether it did not get one.
    pub last: Option<(Call, bool)>,
    /// What it was given and has not dealt with: message, handle, and whether it never will.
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

/// A message that its consumers never get done.
fn is_poison(id: Message) -> bool {
    id.count() % 97 == 41
}

impl Client for Consumer {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let group = self.group.clone();
        if let Some((call, unanswered)) = self.last.take()
            && (unanswered || random.random_bool(LOST))
        {
            self.held.clear();
            return Some(call);
        }
        if let Some((id, handle, poison)) = self.held.pop_front() {
            let careless = !draining;
            if poison || careless && random.random_bool(0.05) {
                let half_more = self.invisible_ms + self.invisible_ms / 2;
                let invisible_ms = if random.random_bool(0.5) { 0 } else { half_more };
                return Some(Call::ChangeInvisible { group, id, handle, invisible_ms });
            }
            if careless && random.random_bool(0.03) {
                // It crashes with what it holds.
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
        let wait_ms = if now < self.patient_until { PATIENCE_MS } else { self.wait_ms };
        Some(Call::Receive { group, key, invisible_ms, wait_ms, attempt_id })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        match (call, outcome) {
            (_, Outcome::Ok(Answer::Receive { deliveries, .. })) => {
                let poison = |id| self.poisoned && is_poison(id);
                self.held.extend(deliveries.iter().map(|d| (d.id, d.handle, poison(d.id))));
                let lasts = self.names_attempts && !deliveries.is_empty();
                self.last = lasts.then(|| (call.clone(), false));
            }
            (Call::Receive { .. }, Outcome::Unknown(_)) if self.names_attempts => {
                self.last = Some((call.clone(), true));
            }
            (Call::DeadLetters { .. }, Outcome::Failed(_)) => self.dead_letters_at = Some(0),
            _ => {}
        }
    }
}
