//! Generates the operations of a classic orderly consumer.

use std::collections::VecDeque;

use rand::rngs::StdRng;

use super::{Generator, Keys};
use crate::history::{Call, Message, Outcome, Response};

/// How long classic clients trust a queue lock. No other consumer may get its messages meanwhile.
const LOCK_MS: u64 = 30_000;

/// Acks every message in order, and repeats an ack until it succeeds: a committed offset covers all
/// messages before it, so none can be skipped or released.
#[derive(Debug)]
pub struct OrderlyConsumer {
    group: String,
    keys: Keys,
    wait_ms: u64,
    turn: u32,
    /// Messages that are not acked yet, with their handles.
    held: VecDeque<(Message, u64)>,
}

impl OrderlyConsumer {
    #[must_use]
    pub fn new(group: &str, keys: Keys, wait_ms: u64) -> Self {
        Self { group: group.into(), keys, wait_ms, turn: 0, held: VecDeque::new() }
    }
}

impl Generator for OrderlyConsumer {
    fn call(&mut self, _: u64, _: bool, _: &mut StdRng) -> Option<Call> {
        let group = self.group.clone();
        if let Some(&(id, handle)) = self.held.front() {
            return Some(Call::Ack { group, id, handle });
        }
        self.turn += 1;
        let key = self.keys.nth(self.turn);
        let wait_ms = self.wait_ms;
        Some(Call::Receive { group, key, invisible_ms: LOCK_MS, wait_ms, attempt_id: None })
    }

    fn told(&mut self, _: &Call, outcome: &Outcome) {
        match outcome {
            Outcome::Ok(Response::Receive { deliveries, .. }) => {
                self.held.extend(deliveries.iter().map(|delivery| (delivery.id, delivery.handle)));
            }
            Outcome::Ok(Response::Ack {}) => drop(self.held.pop_front()),
            _ => {}
        }
    }
}
