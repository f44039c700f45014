//! Pulls during a rollout, which must not skip the messages that another member wants.

use std::sync::Arc;

use gateway_core::run_blocking;
use proto::{Filter, QueueOffset, TagFilter};

use super::PullOps;
use super::output::Protocol;
use super::scan::{Found, ScanResult};
use super::source::Source;
use crate::machine::QueueEntry;
use crate::machine::rollouts::{RolloutFilters, SetAsideAction};
use crate::operations::messages::{Interests, Pull, WantedBy};
use crate::operations::rollouts::RolloutOps;
use crate::replica::{Error, SubscriptionKey};

/// Maximum entries that one step examines.
const MAX_ENTRIES_EXAMINED: usize = 1024;

/// What is known about the client of a pull.
#[derive(Debug, Clone, Copy)]
pub(super) struct Puller {
    pub(super) protocol: Protocol,
    /// The version of the subscription in its heartbeats; `None` if the pull brings its own filter.
    pub(super) subscription_version: Option<i64>,
    /// A classic client does not cancel a waiting pull when it gives the queue to another member.
    pub(super) may_be_gone: bool,
}

impl Puller {
    pub(super) const GRPC: Self =
        Self { protocol: Protocol::Grpc, subscription_version: None, may_be_gone: false };
}

impl PullOps {
    /// Replaces a scan that may have skipped another member's messages. Call it after that scan, so
    /// that no entry is newer than the state in which the rollout is looked up.
    pub(super) async fn rescan_in_rollout(
        self: &Arc<Self>,
        pull: &Pull,
        source: Source,
        puller: Puller,
        scan: ScanResult,
        max_bytes: u64,
    ) -> Result<Found, Error> {
        if self.keeps_own_offsets(pull, puller) {
            return Ok(Found::Entries(scan));
        }
        let recorded = self.rollouts.filters(&subscription_of(pull), pull.deadline).await?;
        let Some(recorded) = recorded.filter(|recorded| self.takes_part(pull, puller, recorded))
        else {
            return Ok(Found::Entries(scan));
        };
        if source != Source::Leader {
            return if puller.may_be_gone {
                Ok(Found::PullAgain)
            } else {
                Err(self.replica.not_leader())
            };
        }

        let all = Filter::Tags(TagFilter::ALL);
        let unfiltered = Pull { filter: all, batch: MAX_ENTRIES_EXAMINED, ..pull.clone() };
        let mut rescan = match self.scan_from(&unfiltered, max_bytes)? {
            Found::Entries(rescan) => rescan,
            other => return Ok(other),
        };
        // Only the entries of the first scan were admitted.
        rescan.next = rescan.next.min(scan.next);
        rescan.entries.retain(|entry| entry.offset < scan.next);
        self.pass_rollout(pull, puller, rescan, &recorded).await
    }

    pub(super) fn may_be_in_rollout(&self, pull: &Pull) -> bool {
        self.rollouts.may_have_filters(&subscription_of(pull))
    }

    /// A pull that brings its own filter is a member's if its client has subscribed to the topic, or,
    /// without a heartbeat, if members have reported that filter. Any other reader just looks through
    /// the topic, as far as the broker can tell.
    fn takes_part(&self, pull: &Pull, puller: Puller, recorded: &RolloutFilters) -> bool {
        if puller.subscription_version.is_some() {
            return true;
        }

        let Pull { group, topic, client, filter, .. } = pull;
        let is_subscribed = self.clients.classic.is_subscribed(group, topic, client.as_ref());
        is_subscribed.unwrap_or_else(|| RolloutOps::may_be_reported(recorded, filter))
    }

    /// Such a client skips messages only for itself.
    fn keeps_own_offsets(&self, pull: &Pull, puller: Puller) -> bool {
        let Pull { group, topic, client, .. } = pull;
        match puller.protocol {
            Protocol::Grpc => {
                self.view.read(|state| state.subscribed_since(group, topic).is_none())
            }
            Protocol::Classic => self.clients.classic.is_broadcasting(group, client.as_ref()),
        }
    }

    /// `None` if no heartbeat has reported the filter with which the client checks this response.
    fn own_filter(&self, pull: &Pull, puller: Puller) -> Option<Filter> {
        let Some(version) = puller.subscription_version else { return Some(pull.filter.clone()) };

        let Pull { group, topic, client, .. } = pull;
        let reported = self.clients.classic.subscription_of(group, topic, client.as_ref())?;
        let filter = self.clients.filters.filter(reported.filter.as_ref()).ok()?;

        // Java reports the version of a rebalance late. Until then its pulls take every message.
        let is_reported_late = reported.version <= version && takes_all(pull);
        (filter == pull.filter || is_reported_late).then_some(filter)
    }

    /// Picks the client's messages from an unfiltered scan, and sets aside those of others.
    async fn pass_rollout(
        self: &Arc<Self>,
        pull: &Pull,
        puller: Puller,
        mut scan: ScanResult,
        recorded: &RolloutFilters,
    ) -> Result<Found, Error> {
        let Pull { group, topic, queue, .. } = pull;
        let is_ordered = self.view.read(|state| {
            // A pull consumer takes no locks, so only its topic shows that it needs the order.
            let is_pull_consumer = puller.subscription_version.is_none();
            state.is_ordered_in_rollout(group, topic)
                || (is_pull_consumer && state.is_ordered_topic(topic))
        });

        // The queue's previous owner has passed these, so they will be resent.
        let mut entries = std::mem::take(&mut scan.entries);
        if !is_ordered && puller.protocol == Protocol::Classic {
            self.view.read(|state| {
                entries.retain(|entry| !state.is_set_aside(group, topic, *queue, entry.offset));
            });
        }

        let own = self.own_filter(pull, puller);
        let interests = Interests::new(own.as_ref(), Some(recorded)).within(scan.share.clone());
        let may_set_aside = !is_ordered && !puller.may_be_gone;
        let ops = Arc::clone(self);
        let request = pull.clone();
        let sorted =
            run_blocking(move || ops.sort_entries(&request, entries, &interests, may_set_aside))
                .await?;

        let key = subscription_of(pull);
        let action = SetAsideAction::Add;
        self.rollouts.update_set_aside(&key, *queue, action, &sorted.others, pull.deadline).await?;
        if !sorted.others.is_empty() {
            self.rollouts.report_set_aside(pull.consumer());
        }

        scan.entries = sorted.own;
        scan.next = sorted.stop.unwrap_or(scan.next);
        scan.is_full = false;
        if scan.next > pull.offset {
            Ok(Found::Entries(scan))
        } else if is_ordered {
            if let Some((offset, reader)) = sorted.stop.zip(own) {
                self.rollouts.waits.note(&key, *queue, offset, &reader);
                self.rollouts.report_wait(pull.consumer(), *queue, offset);
            }
            Ok(Found::Nothing)
        } else {
            Ok(Found::PullAgain)
        }
    }

    fn sort_entries(
        &self,
        pull: &Pull,
        entries: Vec<QueueEntry>,
        interests: &Interests,
        may_set_aside: bool,
    ) -> Result<Sorted, Error> {
        let committed = self.view.committed_offset(&pull.group, &pull.topic, pull.queue);

        let mut sorted = Sorted::default();
        for entry in entries {
            let wanted_by =
                match self.messages.examine(&pull.topic, pull.queue, &entry, interests)? {
                    // The consumer group has consumed the message already, or has set it aside.
                    WantedBy::OtherMember if Some(entry.offset) < committed => WantedBy::Nobody,
                    wanted_by => wanted_by,
                };

            let has_room = sorted.own.len() < pull.batch;
            match wanted_by {
                WantedBy::Nobody if !takes_all(pull) => {}
                WantedBy::Reader | WantedBy::Nobody if has_room => sorted.own.push(entry),
                WantedBy::OtherMember if may_set_aside => sorted.others.push(entry.offset),
                WantedBy::Reader | WantedBy::OtherMember | WantedBy::Nobody => {
                    sorted.stop = Some(entry.offset);
                    break;
                }
            }
        }
        Ok(sorted)
    }
}

#[derive(Default)]
struct Sorted {
    own: Vec<QueueEntry>,
    others: Vec<QueueOffset>,
    /// The first entry that the pull cannot pass.
    stop: Option<QueueOffset>,
}

fn subscription_of(pull: &Pull) -> SubscriptionKey {
    SubscriptionKey { group: pull.group.clone(), topic: pull.topic.clone() }
}

fn takes_all(pull: &Pull) -> bool {
    pull.filter == Filter::Tags(TagFilter::ALL)
}
