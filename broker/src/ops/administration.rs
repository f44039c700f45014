//! Admin operations that delete topics and groups, enable or disable groups, and set quotas and
//! retention.

use std::time::Instant;

use super::{Broker, unexpected};
use crate::{Error, command::outcome::Outcome, state::table::Command};

impl Broker {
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
}
