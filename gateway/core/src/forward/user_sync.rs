//! Syncs an access point's users from the leader of one broker group.

use std::{sync::Arc, time::Duration};

use proto::{
    BrokerName,
    limits::GRPC_BYTES,
    users::{WatchRequest, user_records_client::UserRecordsClient},
};
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;

use super::{
    channels::Lane,
    forwarder::{Forwarder, wait},
};
use crate::{GroupView, auth::UserStore};

/// Delay before the next attempt, unless the directory changes first.
const RETRY_DELAY: Duration = Duration::from_millis(200);
const STANDBY_TIMEOUT: Duration = Duration::from_secs(2);

impl Forwarder {
    /// Runs until dropped. While the group has no leader, its last records stay in use.
    pub(crate) async fn sync_users(&self, group: &BrokerName, users: &UserStore) {
        let mut changed = self.directory.changed();
        loop {
            changed.mark_unchanged();
            if let Some(view) = self.directory.group(group)
                && let Some(leader) = &view.leader
            {
                tokio::select! {
                    Err(status) = self.watch_users(&view, leader, users) => {
                        debug!(%group, %leader, %status, "user sync ended");
                    }
                    () = self.superseded(group, leader, view.term) => continue,
                }
            }
            self.sync_from_standby(group, users).await;
            wait(&mut changed, RETRY_DELAY).await;
        }
    }

    /// A NameServer that starts after the active region was lost must still admit the operator who
    /// promotes the standby.
    async fn sync_from_standby(&self, group: &BrokerName, users: &UserStore) {
        let Some(view) = self.directory.group(group) else { return };
        for standby in self.directory.standbys(group) {
            if !users.has_synced(group) {
                // A standby ends the stream after its first response.
                drop(timeout(STANDBY_TIMEOUT, self.watch_users(&view, &standby, users)).await);
            }
        }
    }

    /// Ends only with an error.
    async fn watch_users(
        &self,
        group: &GroupView,
        leader: &str,
        users: &UserStore,
    ) -> Result<(), Status> {
        let channel = self.channels.get(leader, Lane::Streams).await;
        let channel = channel.map_err(|_not_connected| Status::unavailable("not connected"))?;
        let mut client = UserRecordsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let mut updates = client.watch(WatchRequest {}).await?.into_inner();
        let mut complete = true;
        while let Some(update) = updates.message().await? {
            let records = update.records.into_iter().map(Arc::new).collect();
            users.put(Some(group.broker_name.clone()), &group.cluster, records, complete);
            complete = false;
        }
        Err(Status::unavailable("no longer the leader"))
    }
}
