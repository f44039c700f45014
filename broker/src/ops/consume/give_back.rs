//! Releases the messages of receive responses that did not reach their clients.

use std::{
    sync::{Arc, MutexGuard},
    time::{Duration, Instant},
};

use proto::{hop::CallId, session::Answer};
use tracing::debug;

use crate::ops::Broker;
use crate::{
    Fate,
    command::{Command, GiveBack, Outcome},
    sessions::{End, HandedOut, Parcel, SessionId},
};

/// Time limit for all attempts to release one batch.
const LONGEST: Duration = Duration::from_secs(10);
/// Delay between attempts.
const PAUSE: Duration = Duration::from_millis(200);

impl Broker {
    fn handed_out(&self) -> MutexGuard<'_, HandedOut> {
        self.handed_out.lock().expect("no holder panics")
    }

    /// Number of unconfirmed responses. At the limit no more messages are delivered.
    pub fn answers_on_their_way(&self) -> usize {
        self.handed_out().len()
    }

    pub(in crate::ops) fn has_too_many_on_their_way(&self) -> bool {
        self.handed_out().is_full()
    }

    /// Registers a response that is being sent to its access point.
    pub fn send_out(self: &Arc<Self>, call: CallId, parcel: Parcel) {
        let early = self.handed_out().send(call, parcel, Instant::now());
        if let Some((parcel, end)) = early {
            self.take_back(parcel, end);
        }
    }

    /// Handles an access point's report of the outcomes of responses.
    pub fn answered(self: &Arc<Self>, access_point: u64, answers: &[Answer]) {
        let now = Instant::now();
        for answer in answers {
            let passed = usize::try_from(answer.passed).unwrap_or(usize::MAX);
            let end = End { passed, read: answer.read };
            let parcel = self.handed_out().ended(access_point, answer.call, end, now);
            if let Some(parcel) = parcel {
                self.take_back(parcel, end);
            }
        }
    }

    /// Registers a new session of an access point.
    pub fn access_point_opened(&self, access_point: u64, session: SessionId) {
        self.handed_out().open(access_point, session, Instant::now());
    }

    /// Deregisters a session of an access point.
    pub fn access_point_closed(&self, access_point: u64, session: SessionId) {
        self.handed_out().close(access_point, session, Instant::now());
    }

    /// Releases the unconfirmed responses of access points that did not reconnect.
    pub(crate) fn take_back_lost(self: &Arc<Self>) {
        let lost = self.handed_out().lost(Instant::now());
        for parcel in lost {
            debug!(client = %parcel.client, "an answer was lost with its access point");
            self.take_back(parcel, End::UNKNOWN);
        }
    }

    /// The clients with a response that has been unconfirmed for `age`. None of their deliveries is
    /// renewed for the first time: if this leader fails, it is unknown which ones they received.
    pub(crate) fn waiting_for_longer_than(
        &self,
        age: Duration,
    ) -> std::collections::HashSet<proto::ClientId> {
        match Instant::now().checked_sub(age) {
            Some(then) => self.handed_out().clients_since(then),
            None => Default::default(),
        }
    }

    /// Forgets the unconfirmed responses on loss of leadership.
    pub(crate) fn forget_answers(&self) {
        self.handed_out().clear();
    }

    /// Makes the messages of a response that the client did not receive visible again.
    pub fn take_back(self: &Arc<Self>, parcel: Parcel, end: End) {
        let deliveries = parcel.left_by(end);
        if deliveries.is_empty() {
            return;
        }
        self.metrics.undelivered(deliveries.len());
        let may_be_held = parcel.may_be_held();
        let Parcel { group, topic, client, .. } = parcel;
        if may_be_held {
            // The client must retry the call; otherwise the deliveries expire.
            self.doubt([client]);
            return;
        }
        let command = Command::GiveBack(GiveBack { group, topic, deliveries });
        let broker = Arc::clone(self);
        tokio::spawn(async move {
            if !broker.insist(&command).await {
                // The deliveries then expire, provided that they are not renewed.
                broker.doubt([client]);
            }
        });
    }

    /// Proposes until the command is applied or rejected. Returns false if the outcome stays
    /// unknown.
    async fn insist(&self, command: &Command) -> bool {
        let deadline = Instant::now() + LONGEST;
        while Instant::now() < deadline {
            match self.propose(command, deadline).await {
                Ok(Outcome::GivenBack { .. }) => return true,
                Ok(other) => crate::ops::unexpected(&other),
                Err(error) => match error.fate() {
                    // The group or the topic was deleted.
                    Fate::Rejected => return true,
                    Fate::NotDone | Fate::Unknown if self.leading().is_err() => return false,
                    Fate::NotDone | Fate::Unknown => tokio::time::sleep(PAUSE).await,
                },
            }
        }
        false
    }
}
