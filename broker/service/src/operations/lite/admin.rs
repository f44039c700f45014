//! Attributes, and the lag of lite consumer groups.

use std::time::Instant;

use super::LiteOps;
use crate::machine::{Attributes, Command, LiteCommand};
use crate::replica::Error;
use crate::replica::propose::next_version;

impl LiteOps {
    /// A `version` of 0 lets this broker group choose one.
    pub(crate) async fn put_attributes(
        &self,
        attributes: Attributes,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        let current = self.view.read(|state| state.catalog.attributes_version(&attributes));
        let version = next_version(version, current);
        let put = LiteCommand::PutAttributes { version, attributes: attributes.clone() };
        self.replica.propose(&Command::Lite(put), deadline).await?;
        tracing::info!(?attributes, "attributes set");
        Ok(())
    }
}
