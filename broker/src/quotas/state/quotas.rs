//! Applies `PutQuota` and `PutRetention`. The state stores quotas; the leader enforces them.

use std::collections::BTreeMap;

use crate::{
    engine::store::{self, Kv},
    quotas::{
        commands::{Quota, QuotaTarget},
        keys,
    },
};

/// All quotas that set a limit.
#[derive(Debug, Default)]
pub(crate) struct Quotas(pub(crate) BTreeMap<QuotaTarget, Quota>);

impl Quotas {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut quotas = BTreeMap::new();
        keys::load(kv, |of, quota| {
            quotas.insert(of, quota);
        })?;
        Ok(Self(quotas))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&QuotaTarget, &Quota)> {
        self.0.iter()
    }
}
