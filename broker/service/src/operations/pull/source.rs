//! The role in which a replica serves a pull, and how it confirms that its state is current.

use std::time::Instant;

use commitlog::Bug;
use raft::ReadTicket;

use super::PullOps;
use crate::operations::messages::Pull;
use crate::replica::{Error, ReadConsistency, ReadIndexRound};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Leader,
    /// A follower that confirms its state with the leader. Only for classic pulls.
    Follower,
    /// A follower with `read.mode = follower`.
    Unconfirmed,
}

/// The moment at which a pull arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Ticket {
    Leader(ReadTicket),
    Follower(ReadIndexRound),
}

impl From<ReadConsistency> for Source {
    fn from(consistency: ReadConsistency) -> Self {
        match consistency {
            ReadConsistency::Latest => Self::Leader,
            ReadConsistency::Applied => Self::Unconfirmed,
        }
    }
}

impl PullOps {
    pub(super) fn classic_source(&self) -> Source {
        if self.replica.is_leader() {
            Source::Leader
        } else if self.replica.tunables().follower_reads {
            Source::Unconfirmed
        } else {
            Source::Follower
        }
    }

    /// `Ok` while this replica may serve the pull in that role.
    pub(super) fn check_source(&self, pull: &Pull, source: Source) -> Result<(), Error> {
        let may_serve = match source {
            Source::Leader | Source::Unconfirmed => source == self.replica.reading()?.into(),
            // The buckets of quotas are the leader's.
            Source::Follower => {
                !self.replica.is_leader()
                    && self.replica.replica_reads.is_serving()
                    && self.replica.group.has_caught_up()
                    && self.quotas.of_consumer(&pull.group, pull.client.as_ref()).is_empty()
            }
        };
        // Only the leader opens a lane, and knows its members.
        let is_lane = || self.view.read(|state| state.catalog.lanes.get(&pull.group).is_some());
        if may_serve && (source == Source::Leader || !is_lane()) {
            Ok(())
        } else {
            Err(self.replica.not_leader())
        }
    }

    pub(super) fn pull_ticket(&self, source: Source) -> Option<Ticket> {
        match source {
            Source::Leader => Some(Ticket::Leader(self.replica.group.read_ticket())),
            Source::Follower => Some(Ticket::Follower(self.replica.replica_reads.next_round())),
            Source::Unconfirmed => None,
        }
    }

    /// Returns once the state holds everything that was committed before the ticket, if any.
    pub(super) async fn confirm_pull(
        &self,
        ticket: Option<Ticket>,
        deadline: Instant,
    ) -> Result<(), Error> {
        match ticket {
            None => Ok(()),
            Some(Ticket::Leader(_)) if Bug::B05.is_injected() => Ok(()),
            Some(Ticket::Leader(ticket)) => self.replica.confirm_read(ticket, deadline).await,
            Some(Ticket::Follower(round)) => {
                let is_confirmed = self.replica.replica_reads.confirm(round, deadline).await;
                if is_confirmed { Ok(()) } else { Err(self.replica.not_leader()) }
            }
        }
    }
}
