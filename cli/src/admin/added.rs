//! Commands that were added after the release of [`super::Command`], which is exhaustive.

use anyhow::Result;
use clap::Subcommand;

use super::{brokers::retire_broker, migration::MoveTopic, session::Session};
use crate::output::Report;

#[derive(Debug, Subcommand)]
pub(super) enum Added {
    /// Closes a broker for sends, shows what it still holds, and removes its topics once they are
    /// drained.
    #[command(name = "retireBroker")]
    RetireBroker(retire_broker::Retire),
    /// Moves topics from a running RocketMQ cluster to this one, or back, without restarting a client.
    #[command(name = "moveTopic")]
    MoveTopic(MoveTopic),
}

impl Added {
    pub(super) async fn run(self, session: &Session) -> Result<Report> {
        match self {
            Self::RetireBroker(command) => command.run(session).await,
            Self::MoveTopic(command) => Box::pin(command.run(session)).await,
        }
    }
}
