//! The step for topics that deduplicate: finds each message's key, checks that this broker group
//! owns it, and asks the other broker groups that may have it. The state machine decides the rest.

use std::time::{Duration, Instant};

use proto::admin::Deduplication;

use super::SendOps;
use super::submission::{Dedup, Kind, Source, Submission};
use super::target::{Target, own_queue};
use crate::machine::base::limits::DEDUPE_WINDOW;
use crate::machine::{KeyLookup, KeyRecord, SendKey};
use crate::operations::handover::{Claim, EarlierKey, Elsewhere, PlacedKey};
use crate::replica::{Error, PlacementError, error::store};

impl Submission<'_> {
    fn keys(&self) -> impl Iterator<Item = &Dedup> {
        self.messages.iter().filter_map(|incoming| incoming.dedup.as_deref())
    }

    fn keys_mut(&mut self) -> impl Iterator<Item = &mut Dedup> {
        self.messages.iter_mut().filter_map(|incoming| incoming.dedup.as_deref_mut())
    }

    pub(super) fn must_ask(&self) -> bool {
        self.keys().any(|dedup| dedup.must_ask)
    }
}

impl SendOps {
    pub(super) fn add_keys(&self, submission: &mut Submission<'_>) -> Result<(), Error> {
        let Submission { target, source, .. } = *submission;
        let (Some(history), Some(settings)) = (&target.history, target.deduplication()) else {
            return Ok(());
        };
        let rule = settings.rule().ok_or_else(|| target.missing_key())?;
        let outlasts_retries = Duration::from_millis(settings.window_ms) >= DEDUPE_WINDOW;
        let has_unplaced_keys =
            settings.keeps_queue && self.handover.claims.has_unplaced(&target.topic);

        for incoming in &mut submission.messages {
            let message = &mut incoming.message;
            let identity = rule.identify(&message.bytes).ok_or_else(|| target.missing_key())?;
            if source.is_classic()
                && message.dedupe.is_some_and(|id| rule.is_generated(&identity, id))
            {
                return Err(target.missing_key());
            }

            let (key, digests) = rule.exact_key(&identity);
            let key = SendKey {
                key,
                coarse_key: identity.coarse_key,
                body_checksum: crc32fast::hash(identity.body),
                message_id: message.bytes.slice_ref(identity.message_id),
                digests,
            };

            let is_placed_as_classic =
                source.is_classic() || (source == Source::Import && identity.message_group == 0);
            let placed_by = identity.placed_by(settings, is_placed_as_classic);
            let must_ask = has_unplaced_keys || self.handover.may_be_elsewhere(history, placed_by);
            incoming.dedup = Some(Box::new(Dedup {
                key,
                placed_by,
                must_ask,
                earlier: None,
                is_replaced_elsewhere: false,
            }));

            // The key alone is cheaper, and a half message must never join an earlier attempt.
            if outlasts_retries || matches!(incoming.kind, Kind::Half { .. }) {
                message.dedupe = None;
            }
        }

        // This comes last, because an access point repeats a misplaced send, even one without a key.
        for hash in submission.keys().filter_map(|dedup| dedup.placed_by) {
            own_queue(history, hash)?;
        }
        Ok(())
    }

    /// Asks each broker group once, for the keys of all submissions. They must have one target. The
    /// claims must last until the messages are stored.
    pub(super) async fn ask_other_groups(
        &self,
        submissions: &mut [Result<Submission<'_>, Error>],
        deadline: Instant,
    ) -> Vec<Claim<'_>> {
        let Some(&Submission { target, source, .. }) = submissions.iter().flatten().next() else {
            return Vec::new();
        };
        let Some(history) = &target.history else { return Vec::new() };

        let mut keys = Vec::new();
        for submission in submissions.iter().flatten() {
            assert_eq!(submission.target.topic, target.topic, "sends that wait have one topic");
            for dedup in submission.keys().filter(|dedup| dedup.must_ask) {
                keys.push(PlacedKey { key: &dedup.key, placed_by: dedup.placed_by });
            }
        }

        let claim =
            |key: &PlacedKey<'_>| self.handover.claims.claim(&target.topic, key.key.coarse_key);
        let claims = keys.iter().map(claim).collect();

        let is_import = source == Source::Import;
        let found =
            self.handover.find_elsewhere(&target.topic, history, &keys, is_import, deadline).await;

        let mut found = found.into_iter();
        for slot in submissions {
            let Ok(submission) = slot else { continue };
            let mut failure = None;
            for dedup in submission.keys_mut().filter(|dedup| dedup.must_ask) {
                dedup.must_ask = false;
                let found = found.next().expect("one result for each key");
                if let Err(error) =
                    found.and_then(|found| self.order_versions(target, dedup, found))
                {
                    failure = Some(error);
                }
            }

            if let Some(error) = failure {
                *slot = Err(error);
            }
        }
        claims
    }

    /// Each broker group takes its own message with a key for the latest version. But if another one
    /// has replaced that message, only a retry with its id repeats it.
    fn order_versions(
        &self,
        target: &Target,
        dedup: &mut Dedup,
        found: Elsewhere,
    ) -> Result<(), Error> {
        let now = self.view.now();
        let own = self.view.read(|state| state.find_key(&target.topic, dedup.key.key, now));
        let own = own.map_err(|error| store(&error))?;

        let own_stamp = own.as_ref().map(|record| record.stamp).unwrap_or_default();
        let last_taken = found.last_taken.max(own_stamp);
        let is_replaced = |record: &KeyRecord| {
            record.stamp < last_taken && record.message_id != dedup.key.message_id
        };

        dedup.is_replaced_elsewhere = own.as_ref().is_some_and(is_replaced);
        dedup.earlier = found.earlier.filter(|earlier| !is_replaced(&earlier.record));
        Ok(())
    }

    /// An application that sends a delayed message again, with a new id and the same delay, repeats
    /// it. Such a message gets the digest of the first, so that it is no conflict.
    pub(super) fn match_delays(&self, submission: &mut Submission<'_>) -> Result<(), Error> {
        let Submission { target, source, .. } = *submission;
        let Some(rule) = target.deduplication().and_then(Deduplication::rule) else {
            return Ok(());
        };

        for incoming in submission.messages.iter_mut().filter(|it| it.kind == Kind::Delayed) {
            let Some(Dedup { key, earlier, .. }) = incoming.dedup.as_deref_mut() else { continue };
            let is_import = source == Source::Import;
            let now = self.view.now();
            let own = self.view.read(|state| state.find_repeat(&target.topic, key, is_import, now));

            let first = match own.map_err(|error| store(&error))? {
                KeyLookup::Repeat(record) => Some(record),
                _ => earlier.as_ref().map(|earlier| earlier.record.clone()),
            };
            let Some(first) = first else { continue };

            let content = rule.content_under_id(&incoming.message.bytes, &first.message_id);
            if let Some(digests) = first.digests.as_ref().filter(|it| Some(it.content) == content) {
                key.digests.content = digests.content;
            }
        }
        Ok(())
    }

    /// Refuses a send for which the other broker groups were not asked, or have other content.
    pub(super) fn check_other_groups(&self, submission: &Submission<'_>) -> Result<(), Error> {
        for dedup in submission.keys() {
            if dedup.must_ask {
                return Err(PlacementError::Unchecked.into());
            }
            if let Some(EarlierKey { record, .. }) = &dedup.earlier
                && submission.target.refuses_conflicts()
                && record.conflicts_with(&dedup.key, submission.target.level)
            {
                return Err(self.conflict(submission.target, &dedup.key));
            }
        }
        Ok(())
    }

    /// Counts a conflict that the topic refuses, and returns its error.
    pub(super) fn conflict(&self, target: &Target, key: &SendKey) -> Error {
        self.replica.metrics.placement.repeated(&target.topic, true);

        let message_id = String::from_utf8_lossy(&key.message_id).into_owned();
        Error::KeyConflict { topic: target.topic.clone(), message_id }
    }
}
