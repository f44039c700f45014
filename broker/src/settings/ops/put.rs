//! Proposes a shared setting under a version.

use std::time::Instant;

use proto::clock::wall_now;

use crate::{
    Error,
    engine::{Broker, Command, View},
    settings::commands::{PutSetting, Setting, SettingKey},
};

/// The version of a change: the requested one, or for 0 the time in Unix milliseconds, which is
/// similar on all nodes. A clock that is behind must not prevent a change.
pub(crate) fn next_version(requested: u64, current: u64) -> u64 {
    if requested > 0 { requested } else { wall_now().0.max(current.saturating_add(1)) }
}

impl Broker {
    pub(crate) async fn set(
        &self,
        version: u64,
        setting: Setting,
        deadline: Instant,
    ) -> Result<(), Error> {
        let current = self.view.setting_version(&setting.of());
        let version = next_version(version, current);
        self.administer(&Command::PutSetting(PutSetting { version, setting }), deadline).await
    }
}

impl View {
    /// The version of a setting; 0 if it was never set.
    pub fn setting_version(&self, of: &SettingKey) -> u64 {
        self.state.read().setting_version(of)
    }
}
