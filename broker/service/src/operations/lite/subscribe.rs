//! Changes lite subscriptions, and notifies clients of revoked ones.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use proto::lite::WILDCARD;
use proto::lite::{LiteTopic, MAX_CLIENT_QUOTA};
use proto::v2::{NotifyUnsubscribeLiteCommand, TelemetryCommand, telemetry_command};
use proto::{ClientId, Topic};
use tracing::debug;

use super::LiteOps;
use crate::machine::{
    Command, LiteAction, LiteCommand, LiteRejection, LiteStart, Outcome, Rejection, SyncLite,
};
use crate::operations::catalog::route;
use crate::operations::delivery::pop::receive_lite;
use crate::replica::{Error, unexpected};

/// The name under which a client asks for every lite topic.
const ALL_LITE_TOPICS: &str = "*";

impl LiteOps {
    pub(crate) async fn sync_lite(
        self: &Arc<Self>,
        mut sync: SyncLite,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        self.clients.registry().seen(&sync.client, Instant::now());
        if sync.lite_topics.len() > MAX_CLIENT_QUOTA as usize {
            let max =
                self.view.read(|state| state.catalog.group_attributes(&sync.group).client_quota);
            return Err(Rejection::Lite(LiteRejection::ClientQuota { max }).into());
        }
        self.resolve_wildcard(&mut sync)?;

        // Clients repeat their whole set every 30 s.
        if sync.action == LiteAction::Replace && self.is_subscribed_to_exactly(&sync) {
            self.replica.catch_up(deadline).await?;
            if self.is_subscribed_to_exactly(&sync) {
                return Ok(());
            }
        }
        let topic = sync.topic.clone();
        match self.replica.propose(&Command::Lite(LiteCommand::Sync(sync)), deadline).await? {
            Outcome::LiteSynced { revoked } => self.notify_revoked(topic, revoked),
            other => unexpected(&other),
        }
        Ok(())
    }

    /// A wildcard group records no subscriptions, so a request that it fulfils anyway becomes an
    /// empty set. One that it cannot fulfil is refused, and so is a wildcard in another group.
    fn resolve_wildcard(&self, sync: &mut SyncLite) -> Result<(), Error> {
        let refuse = |why| Err(Error::BadSetting { field: WILDCARD, why });
        let is_star = |name: &LiteTopic| name.as_str() == ALL_LITE_TOPICS;

        if !self.view.read(|state| state.catalog.is_wildcard(&sync.group)) {
            // A producer may have given a lite topic that name.
            let exists =
                |name| self.view.read(|state| state.lite_queue(&sync.topic, name).is_some());
            let star = sync.lite_topics.iter().find(|name| is_star(name));
            if matches!(sync.action, LiteAction::Add(_)) && star.is_some_and(|name| !exists(name)) {
                return refuse("the consumer group needs this attribute to subscribe to \"*\"");
            }
            return Ok(());
        }

        match sync.action {
            LiteAction::Clear => return Ok(()),
            LiteAction::Replace => {}
            LiteAction::Add(LiteStart::Committed) if sync.lite_topics.iter().all(is_star) => {}
            LiteAction::Add(_) | LiteAction::Remove => {
                return refuse(
                    "the consumer group reads all lite topics, so a client cannot choose among them or their offsets",
                );
            }
        }
        sync.action = LiteAction::Replace;
        sync.lite_topics.clear();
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
        revoked.retain(|(_, name)| {
            gateway_core::fifo_queue(&route, name.as_str()).0 == self.replica.name()
        });
        let ops = Arc::clone(self);
        tokio::spawn(async move {
            for (client, name) in revoked {
                let notify = NotifyUnsubscribeLiteCommand { lite_topic: name.to_string() };
                let command =
                    Some(telemetry_command::Command::NotifyUnsubscribeLiteCommand(notify));
                // Go's other consumers panic on this command.
                let is_lite =
                    ops.clients.registry().kind(&client).is_some_and(receive_lite::is_lite_client);
                if is_lite
                    && !ops
                        .clients
                        .client_channels
                        .deliver(&client, &TelemetryCommand { status: None, command })
                        .await
                {
                    debug!(%client, %name, "failed to tell a client that it lost a lite topic");
                }
            }
        });
    }
}
