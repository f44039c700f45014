//! Proposes commands, checks their feature level, and confirms reads.

use std::time::{Duration, Instant};

use bytes::Bytes;
use commitlog::Bug;
use proto::clock::wall_now;
use raft::{Batching, Group, ReadTicket};

use super::{Replica, error::Error};
use crate::machine::{Command, KeyedSend, Outcome, PlacedSend, level_of};
use crate::settings::fault::Fault;

/// Margin between a proposal's deadline and the caller's, for sending the response.
const RESPONSE_MARGIN: Duration = Duration::from_millis(50);

/// Maximum wait for a proposal, after which its outcome is unknown.
pub(crate) const MAX_PROPOSAL_WAIT: Duration = Duration::from_secs(30);

impl Replica {
    /// Proposes `command` and waits until it is applied on this node.
    pub async fn propose(&self, command: &Command, deadline: Instant) -> Result<Outcome, Error> {
        self.submit(command.encode(), deadline).await
    }

    /// Like [`Self::propose`], for a command that may wait briefly to share its entry.
    pub(crate) async fn propose_as(
        &self,
        command: &Command,
        batching: Batching,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        self.submit_as(command.encode(), batching, deadline).await
    }

    /// Like [`Self::propose`], for an encoded command. Its order in the log is fixed when the
    /// future is first polled.
    pub(crate) async fn submit(
        &self,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        self.submit_as(parts, Batching::Immediate, deadline).await
    }

    /// Like [`Self::propose_as`], for an encoded command.
    pub(crate) async fn submit_as(
        &self,
        parts: Vec<Bytes>,
        batching: Batching,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        let needed = level_of(parts[0][0]);
        let level = self.view.level();
        if needed > level {
            return Err(Error::Level { needed, level });
        }
        propose_as(&self.group, &self.settings.fault, parts, batching, deadline).await
    }

    pub(crate) async fn administer(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        match self.propose(command, deadline).await? {
            Outcome::Done => Ok(()),
            other => unexpected(&other),
        }
    }

    /// Like [`Self::catch_up`], as of the time of the ticket.
    pub(crate) async fn confirm_read(
        &self,
        ticket: ReadTicket,
        deadline: Instant,
    ) -> Result<(), Error> {
        Ok(self.group.confirm_read(ticket, proposal_deadline(deadline)).await?)
    }

    /// Returns once this node's state holds everything that was committed before the call.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), Error> {
        if Bug::B05.is_injected() {
            return Ok(());
        }
        Ok(self.group.read_barrier(proposal_deadline(deadline)).await?)
    }
}

pub(crate) async fn propose(
    group: &Group<Outcome>,
    fault: &Fault,
    parts: Vec<Bytes>,
    deadline: Instant,
) -> Result<Outcome, Error> {
    propose_as(group, fault, parts, Batching::Immediate, deadline).await
}

async fn propose_as(
    group: &Group<Outcome>,
    fault: &Fault,
    parts: Vec<Bytes>,
    batching: Batching,
    deadline: Instant,
) -> Result<Outcome, Error> {
    // A fault names the send itself.
    let tag = parts[0][usize::from(matches!(parts[0][0], PlacedSend::TAG | KeyedSend::TAG))];
    fault.before(tag).await;
    let deadline = proposal_deadline(deadline);
    let outcome = group.propose_as(parts, batching, deadline).await?;
    fault.after(tag).await;
    match outcome {
        Outcome::Rejected(rejection) => Err(rejection.into()),
        outcome => Ok(outcome),
    }
}

pub(crate) fn proposal_deadline(deadline: Instant) -> Instant {
    let now = Instant::now();
    let left = deadline.saturating_duration_since(now).saturating_sub(RESPONSE_MARGIN);
    now + left.min(MAX_PROPOSAL_WAIT)
}

/// Panics on an outcome that the command cannot have: the state machine and its caller disagree.
pub(crate) fn unexpected(outcome: &Outcome) -> ! {
    panic!("a command returned the outcome of another: {outcome:?}")
}

/// The version of a change: the requested one, or for 0 the time in Unix milliseconds, which is
/// similar on all nodes. A clock that is behind must not prevent a change.
pub(crate) fn next_version(requested: u64, current: u64) -> u64 {
    if requested > 0 { requested } else { wall_now().0.max(current.saturating_add(1)) }
}
