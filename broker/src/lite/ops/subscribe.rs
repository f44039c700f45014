//! Changes lite subscriptions, and notifies clients of revoked ones.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    ClientId, ConsumerGroup, Topic,
    lite::{LiteTopic, MAX_CLIENT_QUOTA},
    v2::{NotifyUnsubscribeLiteCommand, TelemetryCommand, telemetry_command},
};
use tracing::debug;

use crate::{
    Error,
    engine::{Broker, Command, Outcome, Rejection, unexpected},
    lite::commands::{LiteAction, LiteCommand, LiteRejection, SyncLite},
    node::directory::route,
};

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

impl Broker {
    pub(crate) async fn sync_lite(
        self: &Arc<Self>,
        sync: SyncLite,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        self.clients().seen(&sync.client, Instant::now());
        if sync.lite_topics.len() > MAX_CLIENT_QUOTA as usize {
            let max = self.view.read(|state| state.group_attributes(&sync.group).client_quota);
            return Err(Rejection::Lite(LiteRejection::ClientQuota { max }).into());
        }
        // Clients repeat their whole set every 30 s.
        if sync.action == LiteAction::Replace && self.is_subscribed_to_exactly(&sync) {
            self.catch_up(deadline).await?;
            if self.is_subscribed_to_exactly(&sync) {
                return Ok(());
            }
        }
        let topic = sync.topic.clone();
        match self.propose(&Command::Lite(LiteCommand::Sync(sync)), deadline).await? {
            Outcome::LiteSynced { revoked } => self.notify_revoked(topic, revoked),
            other => unexpected(&other),
        }
        Ok(())
    }

    fn is_subscribed_to_exactly(&self, sync: &SyncLite) -> bool {
        let named: BTreeSet<_> = sync.lite_topics.iter().collect();
        self.view.read(|state| {
            let current = state.lite_subscriptions(&sync.group, &sync.client).into_iter().flatten();
            state.bound_topic(&sync.group) == Some(&sync.topic) && current.eq(named)
        })
    }

    /// A client that misses this is notified again when it next sends its whole set.
    fn notify_revoked(self: &Arc<Self>, topic: Topic, mut revoked: Vec<(ClientId, LiteTopic)>) {
        let Some(config) = self.view.topic(&topic).filter(|_| !revoked.is_empty()) else { return };
        // Only the broker group that stores a lite topic sees its takeovers in their order.
        let route = route(topic, config);
        revoked.retain(|(_, name)| gateway::fifo_queue(&route, name.as_str()).0 == self.name());
        let broker = Arc::clone(self);
        tokio::spawn(async move {
            for (client, name) in revoked {
                let notify = NotifyUnsubscribeLiteCommand { lite_topic: name.to_string() };
                let command =
                    Some(telemetry_command::Command::NotifyUnsubscribeLiteCommand(notify));
                // Go's other consumers panic on this command.
                let is_lite =
                    broker.clients().kind(&client).is_some_and(super::receive::is_lite_client);
                if is_lite
                    && !broker
                        .client_channels
                        .deliver(&client, &TelemetryCommand { status: None, command })
                        .await
                {
                    debug!(%client, %name, "failed to tell a client that it lost a lite topic");
                }
            }
        });
    }

    /// Ends the lite subscriptions of a client that has left, if it has any.
    pub(crate) async fn clear_lite(&self, group: ConsumerGroup, client: ClientId) {
        let topic = self.view.read(|state| {
            state
                .lite_subscriptions(&group, &client)
                .and_then(|_| state.bound_topic(&group).cloned())
        });
        let Some(topic) = topic else { return };
        let sync =
            SyncLite { group, topic, client, action: LiteAction::Clear, lite_topics: Vec::new() };
        let command = Command::Lite(LiteCommand::Sync(sync));
        if let Err(error) = self.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await {
            debug!(%error, "failed to end lite subscriptions; retrying when the client times out");
        }
    }
}
