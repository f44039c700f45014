//! Changes the invisible duration of a delivery.

use std::time::{Duration, Instant};

use proto::{ConsumerGroup, Topic, clock::millis, limits, lite::is_lite};

use crate::machine::{self, ChangeInvisible, Command, Handle, LiteCommand, Outcome};
use crate::operations::delivery::DeliveryOps;
use crate::replica::{Error, SubscriptionKey, unexpected};

/// The back-off after the last attempt: long enough for the request to be repeated.
const LAST_BACKOFF: Duration = Duration::from_millis(500);

impl DeliveryOps {
    /// The delivery becomes visible `invisible` from now; zero means at once. The handle stays
    /// valid until the message is delivered again.
    pub(crate) async fn change_invisible(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handle: &str,
        invisible: Duration,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.change_invisible_or_suspend(group, topic, handle, invisible, false, deadline).await
    }

    /// With `suspend`, the delivery of a lite message does not count as an attempt.
    pub(crate) async fn change_invisible_or_suspend(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handle: &str,
        invisible: Duration,
        suspend: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        if invisible > limits::INVISIBLE_MAX {
            let asked = invisible;
            let max = limits::INVISIBLE_MAX;
            return Err(Error::InvisibleTooLarge { asked, max });
        }
        let parsed = self.handle(handle, &group, &topic)?;
        let subscription = SubscriptionKey { group, topic };
        let traced = self.look_up_traced(&subscription, &[parsed]);
        let SubscriptionKey { group, topic } = subscription;

        let mut invisible = invisible;
        if suspend && is_lite(parsed.queue) {
            let change =
                ChangeInvisible { group, topic, handle: parsed, invisible_ms: millis(invisible) };
            self.propose_change(&Command::Lite(LiteCommand::Suspend(change)), deadline).await?;
        } else {
            // A push consumer calls this to report a failure, and no retry follows the last one.
            if self.view.read(|state| state.is_last_push_attempt(&group, &topic, parsed)) {
                invisible = invisible.min(LAST_BACKOFF);
            }
            self.move_due(group, topic, parsed, invisible, deadline).await?;
        }

        if let Some(traced) = traced {
            self.trace_invisible_change(&traced, invisible);
        }
        Ok(())
    }

    /// Changes the invisible duration for a handle that is already validated.
    pub(crate) async fn move_due(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handle: Handle,
        invisible: Duration,
        deadline: Instant,
    ) -> Result<(), Error> {
        let invisible_ms = millis(invisible);
        let change = ChangeInvisible { group, topic, handle, invisible_ms };
        self.propose_change(&Command::ChangeInvisible(change), deadline).await
    }

    async fn propose_change(&self, command: &Command, deadline: Instant) -> Result<(), Error> {
        match self.replica.propose(command, deadline).await {
            Ok(Outcome::InvisibleChanged { .. }) => Ok(()),
            Ok(other) => unexpected(&other),
            Err(Error::Rejected(machine::Rejection::InvalidHandle)) => Err(Error::StaleHandle),
            Err(error) => Err(error),
        }
    }
}
