//! Consumers that assign themselves their queues. They read no queue that a move adds.

use std::collections::BTreeMap;

use anyhow::Result;

use super::topic::Topic;

/// A consumer group with such members.
#[derive(Default)]
pub(super) struct FixedQueues {
    /// One of the members.
    client_id: String,
    /// The brokers whose queues of the topic they read.
    brokers: Vec<String>,
}

impl FixedQueues {
    pub(super) fn reads_from(&self, broker: &str) -> bool {
        self.brokers.iter().any(|name| name == broker)
    }

    /// The fault and its remedy.
    pub(super) fn describe(&self, group: &str, broker: &str) -> String {
        format!(
            "{} of group {group} assigns itself its queues, and would get no message from {broker}; \
             let it subscribe, or let it assign the queues again after `announce --ignoreCheck`",
            self.client_id
        )
    }
}

impl Topic<'_> {
    /// By consumer group. Such members report no subscription and may never commit, so every pull
    /// consumer of the topic's brokers is asked.
    pub(super) async fn fixed_queues(&self) -> Result<BTreeMap<String, FixedQueues>> {
        let mut found = BTreeMap::<_, FixedQueues>::new();
        for source in &self.sources {
            for puller in self.old.pullers(source.broker).await?.iter() {
                let Ok(info) = &puller.info else { continue };
                let queues = info.offsets(self.name);
                if !queues.is_empty()
                    && !info.subscribes_to(self.name)
                    && !self.skipped.contains(&puller.group)
                {
                    let group = found.entry(puller.group.clone()).or_default();
                    group.client_id.clone_from(&puller.client_id);
                    group.brokers.extend(queues.into_keys().map(|(broker, _)| broker));
                }
            }
        }
        Ok(found)
    }
}
