//! While this node leads: copies users that other broker groups have in a newer version, and creates
//! the initial user. This is how users reach a group that is new, or was down during a change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::{Directory, RemoteDirectory, auth::Authorizer};
use proto::ErrorChain;
use proto::users::Record;
use tracing::{debug, info, warn};

use super::UserOps;
use crate::replica::ErrorOutcome;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Records that are proposed at a time.
const CONCURRENT_PROPOSALS: usize = 64;

/// See the module.
#[derive(Debug)]
pub struct UserSync {
    pub ops: Arc<UserOps>,
    pub authorizer: Arc<Authorizer>,
    pub directory: Arc<RemoteDirectory>,
    pub cluster: String,
    pub initial_user: Option<Record>,
}

impl UserSync {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut done = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let generation = Some(self.authorizer.users().generation());
            if self.ops.replica.leading().is_ok() && generation != done && self.catch_up().await {
                done = generation;
            }
        }
    }

    /// False if it has to be tried again.
    async fn catch_up(&self) -> bool {
        let users = self.authorizer.users();
        let mut records = users.records(&self.cluster);
        // Another group may know that the initial user was deleted, or has a new key.
        let has_synced_all = self.directory.groups().iter().all(|group| users.has_synced(group));
        if let Some(initial) = self.initial_user.as_ref().filter(|_| has_synced_all)
            && users.record(&self.cluster, &initial.name).is_none()
        {
            records.push(Arc::new(initial.clone()));
        }
        records.retain(|record| record.version > self.ops.view.user_version(&record.name));
        let mut is_done = has_synced_all;
        for chunk in records.chunks(CONCURRENT_PROPOSALS) {
            let stored = futures::future::join_all(chunk.iter().map(|record| self.store(record)));
            is_done &= !stored.await.contains(&false);
        }
        is_done
    }

    async fn store(&self, record: &Record) -> bool {
        let user = &record.name;
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        match self.ops.put_user(record.clone(), record.version, deadline).await {
            Ok(()) => info!(user, "user stored in this broker group"),
            Err(error) if error.outcome() == ErrorOutcome::Rejected => {
                warn!(user, error = %ErrorChain(&error), "failed to store a user in this broker group");
            }
            Err(error) => {
                debug!(user, error = %ErrorChain(&error), "user not stored yet");
                return false;
            }
        }
        true
    }
}
