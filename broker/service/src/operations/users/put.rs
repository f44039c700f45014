//! Reads and writes the user records of this broker group.

use std::{sync::Arc, time::Instant};

use proto::users::Record;

use super::UserOps;
use crate::machine::{Command, Outcome, PutUser};
use crate::replica::{Error, unexpected};

impl UserOps {
    /// Every record, by a linearizable read.
    pub(crate) async fn read_users(&self, deadline: Instant) -> Result<Vec<Arc<Record>>, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        Ok(self.view.users())
    }

    /// See [`PutUser`].
    pub(crate) async fn put_user(
        &self,
        record: Record,
        base_version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        match self
            .replica
            .propose(&Command::PutUser(PutUser { record, base_version }), deadline)
            .await?
        {
            Outcome::Done => Ok(()),
            other => unexpected(&other),
        }
    }
}
