//! Chooses the messages that a consumer fails, so that they become retries and dead letters.

use std::collections::BTreeMap;

use crate::history::Message;

/// A message that fails more often than this becomes a dead letter.
pub(super) const MAX_RETRIES: u32 = 1;

/// These divide the length of no scenario, so that each of its messages fails at times.
const RETRY_EVERY: u64 = 13;
const DEAD_LETTER_EVERY: u64 = 11;

/// How often each message has failed.
#[derive(Debug, Default)]
pub(super) struct Failures(BTreeMap<Message, u32>);

impl Failures {
    /// Whether the next delivery of this message fails.
    pub(super) fn is_due(&self, id: Message) -> bool {
        let planned = if id.count().is_multiple_of(DEAD_LETTER_EVERY) {
            MAX_RETRIES + 1
        } else {
            u32::from(id.count().is_multiple_of(RETRY_EVERY))
        };
        self.0.get(&id).copied().unwrap_or(0) < planned
    }

    /// Counts a failure, and returns how many the message has had.
    pub(super) fn count(&mut self, id: Message) -> u32 {
        let failures = self.0.entry(id).or_default();
        *failures += 1;
        *failures
    }
}
