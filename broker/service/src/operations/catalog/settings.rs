//! Proposes a shared setting under a version.

use std::time::Instant;

use super::CatalogOps;
use crate::machine::{Command, PutSetting, Setting};
use crate::replica::Error;
use crate::replica::propose::next_version;

impl CatalogOps {
    pub(crate) async fn set(
        &self,
        version: u64,
        setting: Setting,
        deadline: Instant,
    ) -> Result<(), Error> {
        let current = self.view.setting_version(&setting.of());
        let version = next_version(version, current);
        self.replica
            .administer(&Command::PutSetting(PutSetting { version, setting }), deadline)
            .await
    }
}
