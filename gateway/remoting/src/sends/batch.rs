//! The sends of one lane that are stored together.

use std::time::Duration;

use gateway_core::status::{Refusal, remoting::Rejection};
use proto::{BrokerName, Queue};

use super::prepare::Prepared;
use crate::{call::Call, permit::Permit};

/// The part of a send's timeout that is kept for its response.
pub(super) const RESPONSE_MARGIN: Duration = Duration::from_millis(150);

/// The sends of one connection to one queue, which keep their order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Lane {
    pub(super) connection: u64,
    pub(super) group: BrokerName,
    pub(super) queue: Queue,
    /// A batch carries the permissions of one user to the leader.
    pub(super) user: String,
}

pub(super) struct PendingSend {
    pub(super) call: Call,
    pub(super) prepared: Prepared,
    pub(super) _permit: Permit,
}

pub(super) struct Batch {
    pub(super) lane: Lane,
    /// Its position among the lane's batches.
    pub(super) sequence: u64,
    /// At least one.
    #[expect(clippy::vec_box, reason = "a send is large, and was boxed to move through its lane")]
    pub(super) sends: Vec<Box<PendingSend>>,
    pub(super) bytes: usize,
    /// Whether an attempt to store them ended with an unknown outcome.
    pub(super) maybe_stored: bool,
}

impl Batch {
    /// The call of the oldest send.
    pub(super) fn first_call(&self) -> &Call {
        &self.sends[0].call
    }

    pub(super) fn refuse(&self, send: &PendingSend, rejection: Rejection) {
        // Any other error would say that the message was not stored.
        let lost = || Refusal::Lost { group: self.lane.group.clone() }.into();
        send.call.respond(Err(if self.maybe_stored { lost() } else { rejection }));
    }
}
