//! Consumer groups with several members, which a script moves one step at a time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::Consumer;
use crate::history::Message;
use crate::operator::client::Client;
use crate::operator::history::{Event, Mode};
use crate::operator::ledger;

/// How long a pass that fails is repeated.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(250);

impl Consumer<'_> {
    /// Another member of its consumer group.
    pub(in crate::operator) fn second_member(&self, nameserver: SocketAddr) -> Self {
        let id = format!("{}-second", self.group);
        let client = Client::new(self.mode.protocol(), nameserver, &id);
        Self::with_client(self.group.clone(), self.topic, self.mode, client, self.history)
    }

    /// Restricts its pulls to one queue, or with `None` gives it all queues.
    pub(in crate::operator) fn assign(&mut self, queue: Option<u32>) {
        self.assigned = queue;
        self.route = None;
    }

    /// A classic consumer loses its connections, but keeps its offsets.
    pub(in crate::operator) fn reconnect(&mut self, nameserver: SocketAddr) {
        self.route = None;
        if let Client::Remoting(client) = &mut self.client {
            client.reconnect(nameserver);
        }
    }

    /// Shuts down as the official clients do.
    pub(in crate::operator) async fn leave(mut self) -> Result<()> {
        match &mut self.client {
            Client::Grpc(rpc) => rpc.notify_client_termination(Some(&self.group)).await?,
            Client::Remoting(client) => {
                if self.mode == (Mode::Orderly { locks: true }) {
                    for queue in self.offsets.keys() {
                        client.unlock(&self.group, queue).await?;
                    }
                }
                client.unregister(&self.group).await?;
            }
        }
        Ok(())
    }

    /// Reads each of its queues once, and returns the messages. No other member may read meanwhile.
    pub(in crate::operator) async fn poll(&mut self) -> Result<BTreeSet<Message>> {
        let first_line = self.history.lines().len();
        let since = Instant::now();
        while self.pass().await.is_none() {
            ensure!(since.elapsed() < POLL_TIMEOUT, "{} failed for {POLL_TIMEOUT:?}", self.group);
            self.route = None;
            sleep(POLL_PAUSE).await;
        }

        let mut messages = BTreeSet::new();
        for line in &self.history.lines()[first_line..] {
            if let Event::Delivered { group, ids, .. } = &line.event
                && *group == self.group
            {
                messages.extend(ids);
            }
        }
        Ok(messages)
    }

    /// Polls until its consumer group has every message, or `patience` has passed.
    pub(in crate::operator) async fn catch_up(&mut self, patience: Duration) -> Result<()> {
        self.poll().await?;

        let since = Instant::now();
        while ledger::lacks_messages(self.history, &self.group) && since.elapsed() < patience {
            sleep(POLL_PAUSE).await;
            self.poll().await?;
        }
        Ok(())
    }

    /// Catches up for the last time. The ledger reports the messages that are still missing.
    pub(in crate::operator) async fn finish(mut self, patience: Duration) -> Result<()> {
        self.history.record(Event::Started { group: self.group.clone() });
        self.catch_up(patience).await?;
        self.history.record(Event::Drained { group: self.group });
        Ok(())
    }
}
