//! Sets and lists quotas.

use std::time::Instant;

use crate::{
    Error,
    engine::{Broker, View},
    quotas::commands::{PutQuota, Quota, QuotaTarget},
    settings::commands::Setting,
};

impl Broker {
    /// Sets a per-second quota in this broker group.
    pub async fn put_quota(
        &self,
        of: QuotaTarget,
        quota: Quota,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        let put = Setting::Quota(PutQuota { of: of.clone(), quota });
        self.set(version, put, deadline).await?;
        let Quota { messages_per_second, bytes_per_second } = quota;
        tracing::info!(%of, messages_per_second, bytes_per_second, "quota set");
        Ok(())
    }

    /// All quotas that set a limit.
    pub async fn list_quotas(&self, deadline: Instant) -> Result<Vec<(QuotaTarget, Quota)>, Error> {
        self.leading()?;
        self.catch_up(deadline).await?;
        Ok(self.view.quotas())
    }
}

impl View {
    /// All quotas that set a limit.
    pub fn quotas(&self) -> Vec<(QuotaTarget, Quota)> {
        self.state.read().quotas().map(|(of, quota)| (of.clone(), *quota)).collect()
    }

    /// The quotas of those targets in `of` that have one.
    pub fn quotas_of(
        &self,
        of: impl IntoIterator<Item = QuotaTarget>,
    ) -> Vec<(QuotaTarget, Quota)> {
        let state = self.state.read();
        let found = of.into_iter().map(|of| (state.quota(&of), of));
        found.filter(|(quota, _)| *quota != Quota::default()).map(|(q, of)| (of, q)).collect()
    }
}
