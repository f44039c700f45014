//! Lists the members of a consumer group that share a topic's queues.

use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Topic};
use raft::Term;

use super::Broker;
use crate::Error;

/// Time after which a new leader knows every client: access points open their sessions as soon as
/// they learn of it, which takes milliseconds. A member that asked earlier could appear to be the
/// only one, and take the queues of all others.
const INTRODUCTIONS: Duration = Duration::from_millis(500);

/// The end of the period in which access points announce their clients, for this node's latest term
/// as leader.
#[derive(Debug, Default)]
pub(super) struct Introductions(Option<(Term, Instant)>);

impl Introductions {
    fn end(&mut self, term: Term, now: Instant) -> Instant {
        match self.0 {
            Some((known, end)) if known == term => end,
            _ => self.0.insert((term, now + INTRODUCTIONS)).1,
        }
    }
}

impl Broker {
    /// Starts the period in which access points announce their clients to this new leader.
    pub fn meet_all(&self, term: Term) {
        self.introduced(term);
    }

    /// The live members of the group that pull the topic's queues, sorted. Waits until this node
    /// has been the leader for half a second.
    ///
    /// # Errors
    /// This node is not the leader.
    pub async fn pulling(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, Error> {
        self.await_introductions().await?;
        Ok(self.clients().pulling(group, topic, Instant::now()))
    }

    /// Waits until this node has been the leader long enough to know every client.
    pub(super) async fn await_introductions(&self) -> Result<(), Error> {
        loop {
            self.leading()?;
            let term = self.role.borrow().term;
            let now = Instant::now();
            let left = self.introduced(term).saturating_duration_since(now);
            if left.is_zero() {
                return Ok(());
            }
            tokio::time::sleep(left).await;
        }
    }

    fn introduced(&self, term: Term) -> Instant {
        self.introductions.lock().expect("no holder panics").end(term, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leadership_is_told_anew() {
        let (start, mut introductions) = (Instant::now(), Introductions::default());
        let end = introductions.end(Term(1), start);
        assert_eq!(end, start + INTRODUCTIONS);
        assert_eq!(introductions.end(Term(1), start + INTRODUCTIONS), end, "once is enough");
        assert_eq!(introductions.end(Term(3), end), end + INTRODUCTIONS);
    }
}
