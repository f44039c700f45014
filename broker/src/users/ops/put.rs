//! Reads and writes the user records of this broker group.

use std::{sync::Arc, time::Instant};

use proto::users::Record;

use crate::{
    Error,
    engine::{Broker, Command, Outcome, unexpected},
    users::commands::PutUser,
};

impl Broker {
    /// Every record, by a linearizable read.
    pub(crate) async fn read_users(&self, deadline: Instant) -> Result<Vec<Arc<Record>>, Error> {
        self.leading()?;
        self.catch_up(deadline).await?;
        Ok(self.view.users())
    }

    /// See [`PutUser`].
    pub(crate) async fn put_user(
        &self,
        record: Record,
        base_version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        match self.propose(&Command::PutUser(PutUser { record, base_version }), deadline).await? {
            Outcome::Done => Ok(()),
            other => unexpected(&other),
        }
    }
}
