//! Proposes a shared setting under a version.

use std::time::Instant;

use proto::clock::wall_now;

use crate::{
    Error,
    engine::{Broker, Command, View},
    settings::commands::{PutSetting, Setting, SettingKey},
};

impl Broker {
    pub(crate) async fn set(
        &self,
        version: u64,
        setting: Setting,
        deadline: Instant,
    ) -> Result<(), Error> {
        let current = self.view.setting_version(&setting.of());
        let version = if version > 0 { version } else { wall_now().0.max(current + 1) };
        self.administer(&Command::PutSetting(PutSetting { version, setting }), deadline).await
    }
}

impl View {
    /// The version of a setting; 0 if it was never set.
    pub fn setting_version(&self, of: &SettingKey) -> u64 {
        self.state.read().setting_version(of)
    }
}
