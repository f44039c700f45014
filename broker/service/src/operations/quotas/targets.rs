//! Finds the quotas that apply to a request.

use gateway_core::auth::AuthMode;
use proto::ClientId;

use super::QuotaOps;
use crate::machine::{Quota, QuotaTarget};

impl QuotaOps {
    /// The user of a client. In enforce mode, access points put it before every client's id.
    pub(crate) fn user_of<'a>(&self, client: &'a str) -> Option<&'a str> {
        self.split(client).map(|(user, _)| user)
    }

    fn split<'a>(&self, client: &'a str) -> Option<(&'a str, &'a str)> {
        let is_enforced = self.replica.effective_config().config.auth.mode == AuthMode::Enforce;
        is_enforced.then(|| client.split_once(':'))?
    }

    /// The quotas of a topic or consumer group, of a client, and of its user.
    pub(crate) fn applicable(
        &self,
        subject: impl FnOnce() -> QuotaTarget,
        client: Option<&ClientId>,
    ) -> Vec<(QuotaTarget, Quota)> {
        self.view.read(|state| {
            let stored = &state.catalog.quotas.0;
            if stored.is_empty() {
                return Vec::new();
            }
            let find = |target| stored.get(&target).map(|quota| (target, *quota));
            let parts = client.and_then(|client| self.split(client.as_str()));

            // An id without a user's name limits each user's client of that id, in a bucket of its own.
            let of_client = client.and_then(|client| {
                let target = QuotaTarget::Client(client.clone());
                let by_bare_id = || stored.get(&QuotaTarget::Client(parts?.1.parse().ok()?));
                stored.get(&target).or_else(by_bare_id).map(|quota| (target, *quota))
            });
            let of_user = parts.and_then(|(user, _)| find(QuotaTarget::User(user.to_owned())));

            [find(subject()), of_client, of_user].into_iter().flatten().collect()
        })
    }
}
