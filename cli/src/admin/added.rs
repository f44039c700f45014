//! Commands that were added after the release of [`super::Command`], which is exhaustive.

use anyhow::Result;
use clap::Subcommand;

use super::{brokers::retire_broker, session::Session};
use crate::output::Report;

#[derive(Debug, Subcommand)]
pub(super) enum Added {
    /// Closes a broker for sends, shows what it still holds, and removes its topics once they are
    /// drained.
    #[command(name = "retireBroker")]
    RetireBroker(retire_broker::Retire),
}

impl Added {
    pub(super) async fn run(self, session: &Session) -> Result<Report> {
        match self {
            Self::RetireBroker(command) => command.run(session).await,
        }
    }
}
