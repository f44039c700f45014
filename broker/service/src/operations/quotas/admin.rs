//! Sets and lists quotas.

use std::time::Instant;

use super::QuotaOps;
use crate::machine::base::level;
use crate::machine::{PutQuota, Quota, QuotaTarget, Setting};
use crate::replica::Error;

impl QuotaOps {
    /// Sets a per-second quota in this broker group.
    pub async fn put_quota(
        &self,
        of: QuotaTarget,
        quota: Quota,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        if matches!(of, QuotaTarget::User(_)) && self.view.level() < level::LANES_AND_USER_QUOTAS {
            let why = "needs feature level 12; upgrade all replicas of the broker group first";
            return Err(Error::BadSetting { field: "the quota of a user", why });
        }

        let put = Setting::Quota(PutQuota { of: of.clone(), quota });
        self.catalog.set(version, put, deadline).await?;
        let Quota { messages_per_second, bytes_per_second } = quota;
        tracing::info!(%of, messages_per_second, bytes_per_second, "quota set");
        Ok(())
    }

    /// All quotas that set a limit.
    pub(crate) async fn list_quotas(
        &self,
        deadline: Instant,
    ) -> Result<Vec<(QuotaTarget, Quota)>, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        Ok(self.view.quotas())
    }
}
