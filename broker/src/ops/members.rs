//! Lists the members of a consumer group that share a topic's queues.

use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Topic};
use raft::Term;

use super::Broker;
use crate::Error;

/// Time after which a new leader knows every client: access points open their sessions as soon as
/// they learn of it, which takes milliseconds. A member that asked earlier could appear to be the
/// only one, and take the queues of all others.
const ANNOUNCE_PERIOD: Duration = Duration::from_millis(500);

/// The end of the period in which access points announce their clients, for this node's latest term
/// as leader.
#[derive(Debug, Default)]
pub(super) struct AnnouncePeriod(Option<(Term, Instant)>);

impl AnnouncePeriod {
    fn end(&mut self, term: Term, now: Instant) -> Instant {
        match self.0 {
            Some((known, end)) if known == term => end,
            _ => self.0.insert((term, now + ANNOUNCE_PERIOD)).1,
        }
    }
}

impl Broker {
    /// Starts the period in which access points announce their clients to this new leader.
    pub fn start_announce_period(&self, term: Term) {
        self.announce_deadline(term);
    }

    /// The live members of the group that pull the topic's queues, sorted. Waits until this node
    /// has been the leader for half a second.
    ///
    /// # Errors
    /// This node is not the leader.
    pub async fn pull_members(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, Error> {
        self.await_announcements().await?;
        Ok(self.clients().pull_members(group, topic, Instant::now()))
    }

    /// Waits until this node has been the leader long enough to know every client.
    pub(super) async fn await_announcements(&self) -> Result<(), Error> {
        loop {
            self.leading()?;
            let term = self.role.borrow().term;
            let now = Instant::now();
            let left = self.announce_deadline(term).saturating_duration_since(now);
            if left.is_zero() {
                return Ok(());
            }
            tokio::time::sleep(left).await;
        }
    }

    fn announce_deadline(&self, term: Term) -> Instant {
        self.announce_period.lock().expect("no holder panics").end(term, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leadership_is_told_anew() {
        let (start, mut announce_period) = (Instant::now(), AnnouncePeriod::default());
        let end = announce_period.end(Term(1), start);
        assert_eq!(end, start + ANNOUNCE_PERIOD);
        assert_eq!(announce_period.end(Term(1), start + ANNOUNCE_PERIOD), end, "once is enough");
        assert_eq!(announce_period.end(Term(3), end), end + ANNOUNCE_PERIOD);
    }
}
