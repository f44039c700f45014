//! A short-lived consumer, which receives and acks for a while before others take over.

use rand::rngs::StdRng;

use super::presence::{Presence, Turn};
use super::{Client, Consumer};
use crate::history::{Call, Outcome};

/// A member of a group whose queues are everybody's.
#[derive(Debug)]
pub struct Visitor {
    pub presence: Presence,
    pub consumer: Consumer,
}

impl Client for Visitor {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        match self.presence.turn(now, random) {
            Turn::Rests => None,
            Turn::Changes(call) => {
                // What it held comes to others when its time is over.
                self.consumer.held.clear();
                Some(call)
            }
            Turn::Works => self.consumer.call(now, draining, random),
        }
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        self.consumer.told(call, outcome);
    }
}
