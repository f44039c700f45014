//! Generates reads and writes of settings, topics and routes.

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, MS};
use crate::history::Call;

/// How long a register is used before the next one.
const REGISTER_LIFETIME: u64 = 3_000 * MS;
/// The kinds of settings that serve as registers, in rotation.
const KINDS: [&str; 3] = ["quota", "group", "topic"];
/// An administrator removes a topic only if it has more than this many.
const MIN_TOPICS: usize = 3;

#[derive(Debug)]
pub struct Administrator {
    pub number: u64,
    /// The topic whose route it queries.
    pub topic: String,
    /// Whether it generates compare-and-set operations.
    pub conditions: bool,
    pub next: u64,
    pub mine: Vec<u64>,
}

impl Administrator {
    #[must_use]
    pub fn new(number: u64, topic: &str) -> Self {
        Self { number, topic: topic.into(), conditions: true, next: 0, mine: Vec::new() }
    }
}

impl Generator for Administrator {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let number = now / REGISTER_LIFETIME;
        let kind = KINDS[usize::try_from(number % 3).expect("below three")];
        let register = format!("{kind}-{number}");
        let set = String::from("topics");
        self.next += 1;
        let element = self.number * 10_000 + self.next;
        Some(match random.random_range(0..8) {
            _ if draining => Call::List { set },
            0 => Call::Write { register, value: random.random_range(0..5) },
            1 if self.conditions => {
                let expected = random.random_range(0..5);
                let value = random.random_range(0..5);
                Call::Cas { register, expected, value }
            }
            1..4 => Call::Read { register },
            4 => {
                self.mine.push(element);
                Call::Add { set, element }
            }
            5 if MIN_TOPICS < self.mine.len() => {
                let element = self.mine.swap_remove(random.random_range(0..self.mine.len()));
                Call::Remove { set, element }
            }
            6 => Call::Route { topic: self.topic.clone() },
            _ => Call::List { set },
        })
    }
}
