//! The consumers that this node has refused, until it has reported them to the leaders.

use std::collections::BTreeMap;
use std::net::IpAddr;

use parking_lot::Mutex;
use proto::acl::Actions;
use proto::hop_rpc::ConsumerDenial;
use proto::users::Permission;
use tokio::sync::Notify;

/// Maximum denials in one report, and of one user among them. Further ones are only audited.
const MAX_DENIALS: usize = 1024;
const MAX_PER_USER: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct DeniedConsumers {
    by_user: Mutex<BTreeMap<String, Vec<ConsumerDenial>>>,
    added: Notify,
}

impl DeniedConsumers {
    /// Notes a request that `needed` these permissions, if it came from a consumer. A classic
    /// heartbeat is refused for all consumer groups of its process.
    pub(super) fn note(
        &self,
        user: &str,
        source: IpAddr,
        needed: &[Permission],
        missing: &Permission,
    ) {
        let is_consumer = |permission: &&Permission| {
            **permission == Permission::group(&permission.name, Actions::SUB)
        };

        let mut by_user = self.by_user.lock();
        let count: usize = by_user.values().map(Vec::len).sum();
        for permission in needed.iter().filter(is_consumer).take(MAX_DENIALS.saturating_sub(count))
        {
            let denial = ConsumerDenial {
                group: permission.name.clone(),
                caller: format!("{user}@{source}"),
                permission: missing.to_string(),
            };

            let denials = by_user.entry(user.to_owned()).or_default();
            if denials.len() >= MAX_PER_USER {
                return;
            }
            if !denials.contains(&denial) {
                denials.push(denial);
                self.added.notify_one();
            }
        }
    }

    /// Waits for denials, and takes all. The result may be empty.
    pub(crate) async fn take(&self) -> Vec<ConsumerDenial> {
        self.added.notified().await;
        let by_user = std::mem::take(&mut *self.by_user.lock());
        by_user.into_values().flatten().collect()
    }
}
