//! Records the deletions that some broker group has missed.

use std::time::Instant;

use tracing::{info, warn};

use super::CatalogOps;
use crate::machine::{Command, RecordDeletion};
use crate::replica::Error;

impl CatalogOps {
    /// Records a deletion that this broker group has made, for those that have not.
    pub(crate) async fn record_deletion(
        &self,
        record: RecordDeletion,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.administer(&Command::RecordDeletion(record), deadline).await
    }

    /// Records a deletion that another broker group has made, and logs what became of its subject.
    pub async fn follow_deletion(
        &self,
        record: RecordDeletion,
        deadline: Instant,
    ) -> Result<(), Error> {
        let subject = record.subject.clone();
        let exists = || self.view.read(|state| state.has_subject(&subject));
        let existed = exists();
        self.record_deletion(record, deadline).await?;

        if exists() {
            warn!(%subject, "other broker groups have deleted this, but it stays here because it may have been used, changed or restored since; to delete it, repeat the command");
        } else if existed {
            info!(%subject, "deleted, as in the other broker groups");
        }
        Ok(())
    }
}
