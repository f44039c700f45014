//! Commands that were added after the release of [`super::Command`], which is exhaustive.

use anyhow::Result;
use clap::Subcommand;

use super::{
    backup::stored::StoredBackups, brokers::retire_broker, migration::MoveTopic, session::Session,
};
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
    #[command(flatten)]
    StoredBackups(StoredBackups),
}

impl Added {
    /// `session` connects to the cluster, for the commands that need one.
    pub(super) async fn run(
        self,
        session: impl Future<Output = Result<Session>>,
        as_json: bool,
    ) -> Result<Report> {
        match self {
            Self::RetireBroker(command) => command.run(&session.await?).await,
            Self::MoveTopic(command) => Box::pin(command.run(&session.await?)).await,
            Self::StoredBackups(command) => Box::pin(command.run(as_json)).await,
        }
    }
}
