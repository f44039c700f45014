//! Who shares the queues of a topic on behalf of a consumer group.

use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Topic};
use raft::Term;

use super::Broker;
use crate::Error;

/// So long after it began to lead, a node has been told of every client: access points open their
/// sessions as soon as they hear of a new leader, which takes them some milliseconds. A member that
/// asked before would seem to be the only one, and take the queues of all others.
const INTRODUCTIONS: Duration = Duration::from_millis(500);

/// Until when the newest leadership of this node is being told who there is.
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
    /// This node leads since now: access points begin to tell it of their clients.
    pub fn meet_all(&self, term: Term) {
        self.introduced(term);
    }

    /// Living members of the group that pull the topic's queues, in order. Waits while this node
    /// leads for less than half a second.
    ///
    /// # Errors
    /// Another node leads.
    pub async fn pulling(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, Error> {
        self.await_introductions().await?;
        Ok(self.clients().pulling(group, topic, Instant::now()))
    }

    /// Returns once this node has led for long enough to know every client.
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
