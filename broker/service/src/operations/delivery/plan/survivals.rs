//! Finds the messages that a simple consumer has failed without crashing.
//!
//! A simple consumer reports a failure by silence, which a crash leaves too. But a client that has
//! acknowledged a later message of the same response, and still polls, has survived the message. Such
//! a message neither kills its neighbours nor is their victim, so it never becomes a suspect. Uses no
//! clock and no lock.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use proto::{ClientId, QueueId, QueueOffset};

pub(crate) type Place = (QueueId, QueueOffset);

/// A response is examined after this time, or after half of its invisible duration. A consumer with
/// several threads may poll again before a message kills it.
const EXAMINATION_DELAY: Duration = Duration::from_secs(5);
/// Maximum messages of one subscription that await their examination, and that are known as survived.
const MAX_MESSAGES: usize = 1 << 18;
/// A call examines no further response after this many messages, since it holds the state's lock.
const MAX_EXAMINED: usize = 4096;
/// The least number of entries at which the outdated ones are removed.
const MIN_PRUNED: usize = 256;

/// The evidence of one subscription. Only the leader has it.
#[derive(Debug, Default)]
pub(crate) struct Survivals {
    /// The responses of each client that await their examination, oldest first.
    responses: HashMap<ClientId, VecDeque<Response>>,
    awaiting_messages: usize,
    last_response: Option<Instant>,
    survived: HashSet<Place>,
    /// The sizes that `responses` and `survived` had when they were last pruned.
    pruned_clients: usize,
    pruned_survived: usize,
}

#[derive(Debug)]
struct Response {
    /// In the order in which the client got them.
    messages: Vec<Place>,
    examine_at: Instant,
    visible_at: Instant,
}

impl Survivals {
    pub(crate) fn is_survived(&self, place: Place) -> bool {
        self.survived.contains(&place)
    }

    pub(crate) fn note_response(
        &mut self,
        client: &ClientId,
        messages: Vec<Place>,
        invisible: Duration,
        now: Instant,
    ) {
        self.last_response = Some(now);
        if messages.len() < 2 {
            return;
        }

        let is_full = self.awaiting_messages >= MAX_MESSAGES;
        if is_full || self.responses.len() >= MIN_PRUNED.max(2 * self.pruned_clients) {
            self.forget_departed_clients(now);
        }
        if self.awaiting_messages >= MAX_MESSAGES {
            return;
        }

        self.awaiting_messages += messages.len();
        let examine_at = now + EXAMINATION_DELAY.min(invisible / 2);
        let response = Response { messages, examine_at, visible_at: now + invisible };
        self.responses.entry(client.clone()).or_default().push_back(response);
    }

    /// Whether [`Self::examine`] has anything to do.
    pub(crate) fn has_due_response(&self, client: &ClientId, now: Instant) -> bool {
        let oldest = self.responses.get(client).and_then(VecDeque::front);
        oldest.is_some_and(|response| response.examine_at <= now)
    }

    /// Examines the responses of a client that is polling now.
    pub(crate) fn examine(
        &mut self,
        client: &ClientId,
        is_in_flight: impl Fn(Place) -> bool,
        now: Instant,
    ) {
        let Some(responses) = self.responses.get_mut(client) else { return };

        let mut examined = 0;
        while examined < MAX_EXAMINED
            && let Some(response) = responses.pop_front_if(|response| response.examine_at <= now)
        {
            examined += response.messages.len();

            // After a redelivery, another client may have acknowledged the later messages.
            if self.last_response < Some(response.visible_at) && self.survived.len() < MAX_MESSAGES
            {
                let last_first = response.messages.into_iter().rev();
                let up_to_last_ack = last_first.skip_while(|place| is_in_flight(*place));
                self.survived.extend(up_to_last_ack.filter(|place| is_in_flight(*place)));
            }
        }
        self.awaiting_messages -= examined;

        if self.survived.len() >= (2 * self.pruned_survived).clamp(MIN_PRUNED, MAX_MESSAGES) {
            self.survived.retain(|place| is_in_flight(*place));
            if self.survived.len() > MAX_MESSAGES / 2 {
                self.survived.clear();
            }
            self.pruned_survived = self.survived.len();
        }
    }

    /// Forgets the clients whose responses have all timed out.
    fn forget_departed_clients(&mut self, now: Instant) {
        self.responses.retain(|_, responses| {
            let is_current = responses.back().is_some_and(|last| now < last.visible_at);
            if !is_current {
                self.awaiting_messages -=
                    responses.iter().map(|response| response.messages.len()).sum::<usize>();
            }
            is_current
        });
        self.pruned_clients = self.responses.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INVISIBLE: Duration = Duration::from_secs(30);

    fn client(name: &str) -> ClientId {
        name.parse().unwrap()
    }

    fn place(offset: u64) -> Place {
        (QueueId(0), QueueOffset(offset))
    }

    /// Client `a` has got offsets 0 to 5, and has acknowledged only 0 and 3.
    fn survived(poller: &str, after: Duration, is_redelivered: bool) -> Vec<u64> {
        let start = Instant::now();
        let mut survivals = Survivals::default();
        survivals.note_response(&client("a"), (0..6).map(place).collect(), INVISIBLE, start);
        if is_redelivered {
            survivals.note_response(&client("b"), vec![place(4)], INVISIBLE, start + INVISIBLE);
        }

        let is_in_flight = |(_, offset): Place| ![0, 3].contains(&offset.0);
        survivals.examine(&client(poller), is_in_flight, start + after);
        (0..6).filter(|offset| survivals.is_survived(place(*offset))).collect()
    }

    #[test]
    fn a_client_has_survived_the_messages_before_its_last_acknowledgement() {
        assert_eq!(survived("a", EXAMINATION_DELAY, false), [1, 2]);
        assert_eq!(survived("a", 2 * INVISIBLE, false), [1, 2]);
    }

    #[test]
    fn an_early_call_another_client_or_a_redelivery_is_no_evidence() {
        assert!(survived("a", Duration::from_secs(1), false).is_empty());
        assert!(survived("b", EXAMINATION_DELAY, false).is_empty());
        assert!(survived("a", 2 * INVISIBLE, true).is_empty());
    }

    #[test]
    fn clients_that_never_return_are_forgotten() {
        let mut survivals = Survivals::default();
        let mut now = Instant::now();
        for number in 0..10 * MIN_PRUNED {
            now += INVISIBLE;
            let job = client(&format!("job{number}"));
            survivals.note_response(&job, vec![place(0), place(1)], INVISIBLE, now);
        }

        assert!(survivals.responses.len() <= MIN_PRUNED);
        assert_eq!(survivals.awaiting_messages, 2 * survivals.responses.len());
    }
}
