//! The state digest, for comparing replicas.

use crate::machine::base::{Digest, DigestHasher, Encoding};
use crate::machine::catalog;
use crate::machine::state::State;

impl State {
    /// Computes the digest. The cost is proportional to queues, in-flight deliveries and
    /// transactions, not to messages.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut fold = DigestHasher(0).word(self.core.stamp.0).word(self.catalog.topics_version);
        fold = self.fold_topics(fold);
        fold = self.fold_consumer_groups(fold);
        fold = self.absences.fold(self.fold_subscriptions(fold));
        for ((topic, queue), next) in &self.dead_letters.redriven {
            fold = fold.word(topic.0.into()).word(queue.0.into()).word(next.0);
        }
        for (topic, queue, offset) in &self.dead_letters.resent {
            fold = fold.word(topic.0.into()).word(queue.0.into()).word(offset.0);
        }
        for ((topic, queue, first), (end, to)) in &self.dead_letters.exclusive {
            fold = fold.word(topic.0.into()).word(queue.0.into()).word(first.0);
            fold = fold.word(end.0).word(u64::from(to.attempts) << 32 | u64::from(to.group.0));
        }
        fold = self.dead_letters.copies.fold(fold);
        fold = self.transactions.fold(fold);
        fold = self.locks.fold(fold);
        fold = self.catalog.lanes.fold(self.rollouts.fold(fold));
        for record in self.attribute_records() {
            fold = fold.bytes(&record.encode());
        }
        fold = self.catalog.lite.fold_subscriptions(fold);
        fold = self.catalog.group_options.fold(self.catalog.topic_options.fold(fold));
        fold = self.catalog.tombstones.fold(self.catalog.other_hosts.fold(fold));
        fold = self.catalog.missed_deletions.fold(fold);
        fold = self.queues.key_windows.fold(self.catalog.placements.fold(fold));
        fold = self.fold_quotas(fold);
        for (of, version) in self.catalog.settings.iter() {
            fold = fold.word(of.kind as u64).bytes(of.name.as_bytes()).word(version);
        }
        fold = self.catalog.live_settings.fold(fold);
        if let Some(limits) = &self.catalog.agreed_limits {
            fold = fold.bytes(&limits.to_bytes());
        }
        if self.core.send_total.count > 0 {
            fold = fold.word(self.core.send_total.count).word(self.core.send_total.last.0);
        }
        fold = self.users.fold(fold);
        fold = fold
            .word(self.catalog.topics.next_id().0.into())
            .word(self.catalog.groups.next_id().0.into());
        fold = fold.word(self.core.level.into());
        fold = self.catalog.first_wide_topic.map_or(fold, |id| fold.word(id.0.into()));
        fold = self.timers.fold(fold);
        fold = self.queues.retained.fold(fold);
        fold = self.traffic.fold(fold);
        fold = self.tier.fold(fold);
        fold = self.queues.fold_histories(fold);
        fold = self.admissions.fold(self.forks.fold(fold));
        let (sends, sends_digest) = self.queues.dedupe.counters();
        Digest(fold.word(sends).word(sends_digest).word(self.queues.keys.counters().next).0)
    }

    fn fold_topics(&self, mut fold: DigestHasher) -> DigestHasher {
        for topic in self.catalog.topics.iter() {
            let config = topic.config().to_bytes();
            fold = fold.bytes(topic.name().as_str().as_bytes()).bytes(&config);
            let metadata = topic.metadata();
            fold = fold.word(metadata.born).word(metadata.readable.into());
            fold = fold.word(metadata.retention.ms).word(metadata.retention.bytes);
            if let Some(config) = topic.stored_queue_config() {
                fold = fold.bytes(&catalog::keys::queue_config::value(config));
            }
            for head in topic.heads() {
                fold = fold.word(head.min.0).word(head.max.0).word(head.digest);
            }
            for (queue, lite) in topic.lite().iter() {
                fold = fold.word(queue.0.into()).bytes(lite.name.as_str().as_bytes());
                fold = fold.word(lite.head.min.0).word(lite.head.max.0).word(lite.head.digest);
                fold = fold.word(lite.first.0).word(lite.last.0);
            }
        }
        fold
    }

    fn fold_consumer_groups(&self, mut fold: DigestHasher) -> DigestHasher {
        for (id, name, config) in self.catalog.groups.iter() {
            let metadata = self.catalog.groups.metadata(id);
            fold = fold.bytes(name.as_str().as_bytes()).bytes(&config.to_bytes());
            fold = fold.word(metadata.born).word(metadata.enabled.into());
        }
        fold
    }

    fn fold_quotas(&self, mut fold: DigestHasher) -> DigestHasher {
        for (of, quota) in self.catalog.quotas.iter() {
            fold = fold.bytes(&of.to_bytes());
            fold = fold.word(quota.messages_per_second).word(quota.bytes_per_second);
        }
        fold
    }

    fn fold_subscriptions(&self, mut fold: DigestHasher) -> DigestHasher {
        for ((group, topic), subscription) in self.subscriptions.iter() {
            fold = fold.word(group.0.into()).word(topic.0.into());
            if let Some(since) = subscription.since {
                fold = fold.word(since.0);
            }
            if subscription.is_kept {
                fold = fold.word(1);
            }
            if let Some(finished) = subscription.finished {
                fold = fold.word(finished.version).word(finished.reset);
            }
            for (queue, progress) in subscription.progress() {
                fold = fold.word(queue.0.into()).word(progress.next.0).word(progress.known.into());
            }
            for (queue, reset) in subscription.resets() {
                fold = fold.word(queue.0.into()).word(reset.id).word(reset.to.0);
                fold = fold.word(reset.pending.into());
            }
            for (queue, page, entry) in subscription.in_flight.entries() {
                let offset = page.last(entry.mask);
                let record = &entry.record;
                if entry.mask.count_ones() > 1 {
                    fold = fold.word(entry.mask);
                }
                let delivery = &record.delivery;
                fold = fold.word(queue.0.into()).word(offset.0).word(delivery.id);
                fold = fold.word(delivery.due.0).word(delivery.since.0);
                fold = fold.word(delivery.attempt.into()).word(delivery.auto_renew.into());
                if let Some(order) = delivery.order {
                    fold = fold.word(order.block).word(order.attempt_id.unwrap_or_default());
                }
                fold = fold.bytes(self.subscriptions.client(record.client).as_str().as_bytes());
            }
        }
        fold
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        assert_eq!(
            DigestHasher(0).word(1).word(2).0,
            DigestHasher(DigestHasher(0).word(1).0).word(2).0
        );
        assert_ne!(DigestHasher(0).word(1).word(2), DigestHasher(0).word(2).word(1));
        assert_ne!(DigestHasher(0).bytes(b"a"), DigestHasher(0).bytes(b"a\0"));
        assert_eq!(DigestHasher(0).word(1).bytes(b"orders, the rest").0, GOLDEN);
    }

    /// Computed once; a change means that replicas of two versions no longer agree.
    const GOLDEN: u64 = 12_696_641_148_248_842_626;
}
