//! Keeps a restored broker group from copying an older setting that would delete its messages. That
//! setting may be the mistake that the restore undoes.

use proto::admin::{SpecParts, TopicOptions};
use proto::lite::TopicAttributes;
use proto::spec::{StoredGroup, StoredTopic};

#[derive(Clone, Copy)]
pub(super) struct Restore {
    /// `None` while it is unknown: every setting then counts as older.
    pub(super) began_ms: Option<u64>,
}

impl Restore {
    fn is_after(self, version: u64) -> bool {
        self.began_ms.is_none_or(|began| version < began)
    }

    /// Leaves out a shorter retention, a shorter lite expiration and `expire_unread`, and returns
    /// whether it did. `time` gives the effect of a topic's retention time.
    pub(super) fn spare_topic(
        self,
        own: &StoredTopic,
        time: impl Fn(u64) -> u64,
        parts: &mut SpecParts,
    ) -> bool {
        let limit = |value: u64| if value == 0 { u64::MAX } else { value };
        let expiration =
            |values| limit(TopicAttributes::parse(values).unwrap_or_default().expiration_s.into());

        let kept = own.retention();
        let retention = parts.retention.take_if(|new| {
            self.is_after(new.version)
                && (time(new.ms) < time(kept.ms) || limit(new.bytes) < limit(kept.bytes))
        });

        let kept_expiration =
            own.attributes.as_ref().map_or(u64::MAX, |attributes| expiration(&attributes.values));
        let is_shorter = parts
            .attributes
            .as_ref()
            .is_some_and(|attributes| expiration(&attributes.values) < kept_expiration);
        let attributes = parts.attributes.take_if(|new| is_shorter && self.is_after(new.version));

        self.spare_unread(own, parts) || retention.is_some() || attributes.is_some()
    }

    /// The rest of the route is copied, because producers and consumers depend on it.
    fn spare_unread(self, own: &StoredTopic, parts: &mut SpecParts) -> bool {
        let mut own_options = own.queues.values().filter_map(|host| host.options.as_ref());
        let Some(update) = &mut parts.route else { return false };
        let is_older = update.route.as_ref().is_some_and(|route| self.is_after(route.version));
        if !is_older || own_options.any(TopicOptions::expire_unread) {
            return false;
        }

        let Some(options) = &mut update.options else { return false };
        options.expire_unread.take_if(|is_set| *is_set).is_some()
    }

    /// Leaves out options that turn `expire_unread` on, and returns whether it did.
    pub(super) fn spare_group(self, own: &StoredGroup, parts: &mut SpecParts) -> bool {
        let left_out = parts.options.take_if(|new| {
            new.expire_unread && !own.options.expire_unread && self.is_after(new.version)
        });
        left_out.is_some()
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::{GroupOptions, PutTopicRequest, UpdateTopicRequest};

    use super::*;

    const RESTORE: Restore = Restore { began_ms: Some(100) };

    #[test]
    fn a_topic_expires_unread_messages_only_by_a_change_after_the_restore() {
        for (version, copied) in [(99, None), (100, Some(true))] {
            let update = UpdateTopicRequest {
                route: Some(PutTopicRequest { version, ..Default::default() }),
                options: Some(TopicOptions { expire_unread: Some(true), ..Default::default() }),
                ..Default::default()
            };
            let mut parts = SpecParts { route: Some(update), ..Default::default() };

            let is_spared = RESTORE.spare_topic(&StoredTopic::default(), |ms| ms, &mut parts);
            assert_eq!(is_spared, copied.is_none());
            assert_eq!(parts.route.unwrap().options.unwrap().expire_unread, copied);
        }
    }

    #[test]
    fn a_consumer_group_gives_up_unread_messages_only_by_a_change_after_the_restore() {
        for (version, expire_unread, is_copied) in
            [(99, true, false), (99, false, true), (100, true, true)]
        {
            let options = GroupOptions { version, expire_unread, ..Default::default() };
            let mut parts = SpecParts { options: Some(options), ..Default::default() };

            assert_eq!(RESTORE.spare_group(&StoredGroup::new("billing"), &mut parts), !is_copied);
            assert_eq!(parts.options.is_some(), is_copied);
        }
    }
}
