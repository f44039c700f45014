//! A short-lived consumer, which receives and acks for a while before others take over.

use rand::rngs::StdRng;

use super::presence::{Action, Presence};
use super::{Consumer, Generator};
use crate::history::{Call, Outcome};

/// A member of a group in which every member pops from all queues.
#[derive(Debug)]
pub struct PopMember {
    pub presence: Presence,
    pub consumer: Consumer,
}

impl Generator for PopMember {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        match self.presence.turn(now, random) {
            Action::Idle => None,
            Action::Change(call) => {
                // Its held messages are redelivered once their invisible duration expires.
                self.consumer.held.clear();
                Some(call)
            }
            Action::Consume => self.consumer.call(now, draining, random),
        }
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        self.consumer.told(call, outcome);
    }
}
