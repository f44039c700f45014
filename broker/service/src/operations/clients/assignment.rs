//! Lists the members of a consumer group that share a topic's queues.

use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Topic};
use raft::Term;

use super::ClientOps;
use super::announce_period::ANNOUNCE_PERIOD;
use crate::replica::Error;

impl ClientOps {
    /// Starts the period in which access points announce their clients to this new leader.
    pub fn start_announce_period(&self, term: Term) {
        self.announce_deadline(term);
    }

    /// The live members of the group that pull the topic's queues, sorted. Waits until this node
    /// has been the leader for half a second.
    ///
    /// # Errors
    /// This node is not the leader.
    pub(crate) async fn pull_members(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, Error> {
        self.await_announcements().await?;
        Ok(self.registry().pull_members(group, topic, Instant::now()))
    }

    /// Waits until this node has been the leader long enough to know every client.
    pub(crate) async fn await_announcements(&self) -> Result<(), Error> {
        loop {
            self.replica.leading()?;
            let term = self.replica.role.borrow().term;
            let now = Instant::now();
            let left = self.announce_deadline(term).saturating_duration_since(now);
            if left.is_zero() {
                return Ok(());
            }
            tokio::time::sleep(left).await;
        }
    }

    /// How long this node has been the leader.
    pub(crate) fn time_as_leader(&self) -> Duration {
        let term = self.replica.role.borrow().term;
        (Instant::now() + ANNOUNCE_PERIOD).saturating_duration_since(self.announce_deadline(term))
    }

    fn announce_deadline(&self, term: Term) -> Instant {
        self.announce_period.lock().end(term, Instant::now())
    }
}
