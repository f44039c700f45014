//! Opens and closes a lane in a topic.

use std::time::{Duration, Instant};

use proto::{ConsumerGroup, Filter, TagFilter, Topic};
use tracing::info;

use super::LaneOps;
use crate::machine::lanes::{ChangeLanes, LaneChange, LaneState};
use crate::machine::rollouts::FilterList;
use crate::machine::{Command, Share};
use crate::replica::{Error, SubscriptionKey};

/// How often a read looks whether a closing lane has returned its messages.
const CLOSING_INTERVAL: Duration = Duration::from_millis(50);

/// A pull or a receive call that may be a lane's.
pub(crate) struct LaneRead<'a> {
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) topic: &'a Topic,
    pub(crate) filter: &'a Filter,
    /// It is a pull that brings its own filter, so its client may not have subscribed.
    pub(crate) has_own_filter: bool,
    pub(crate) wait_until: Instant,
    pub(crate) deadline: Instant,
}

impl LaneOps {
    /// Opens the lane for a member's read, if the consumer group is a lane. The lane may still be
    /// closing when the polling time has elapsed, and the read then finds nothing.
    pub(crate) async fn enter(&self, read: LaneRead<'_>) -> Result<(), Error> {
        if self.view.read(|state| state.catalog.lanes.get(read.group).is_none()) {
            return Ok(());
        }
        Box::pin(self.enter_lane(read)).await
    }

    async fn enter_lane(&self, read: LaneRead<'_>) -> Result<(), Error> {
        let LaneRead { group, topic, filter, .. } = read;
        let key = SubscriptionKey { group: group.clone(), topic: topic.clone() };
        loop {
            self.replica.leading()?;
            let now = self.view.now();
            if let Some(why) = self.view.read(|state| state.lane_refusal(group, topic, now)) {
                return Err(Error::LaneRefused { lane: group.clone(), why });
            }
            let Some(share) = self.share_of(&key).filter(|_| self.view.is_enabled(group)) else {
                return Ok(());
            };

            self.note_read(&key, read.has_own_filter.then_some(filter));
            if share.is_readable() && covers(&share, filter) {
                return Ok(());
            }

            // A classic member's pulls take every message until it reports a rebalance.
            let mut filters = self.rollouts.present_filters(&key);
            if filters.is_empty() || !(filters.contains(filter) || takes_all(filter)) {
                filters.insert(0, filter.clone());
            }
            self.follow_filters(&key, filters, read.deadline).await?;

            let is_readable = self.share_of(&key).is_none_or(|share| share.is_readable());
            if is_readable || read.wait_until <= Instant::now() + CLOSING_INTERVAL {
                return Ok(());
            }
            tokio::time::sleep(CLOSING_INTERVAL).await;
        }
    }

    /// Opens the lane for members with these filters, or records that their filters have changed.
    pub(crate) async fn follow_filters(
        &self,
        key: &SubscriptionKey,
        subscribed: Vec<Filter>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let Some(share) = self.share_of(key) else { return Ok(()) };
        let SubscriptionKey { group: lane, topic } = key;
        let state = share.division.lanes().get(lane).copied();

        let mut filters = self.with_pulled(key, subscribed);
        filters.truncate(FilterList::MAX_FILTERS);
        let recorded = Vec::from_iter(share.division.filters_of(lane));
        let kept = recorded.iter().filter(|known| filters.contains(known)).count();
        let is_same = kept == recorded.len() && kept == filters.len();

        match state {
            Some(LaneState::Closing) => return Ok(()),
            Some(LaneState::Open) if is_same => return Ok(()),
            // The new members would skip the messages that were taken for the old ones.
            Some(LaneState::Open) if kept == 0 => {
                return self.close(key, "its members have another filter now", deadline).await;
            }
            Some(LaneState::Open) | None => {}
        }

        let filters = filters.iter().map(Filter::to_expression).collect();
        self.change(key, LaneChange::Open { lane: lane.clone(), filters }, deadline).await?;
        if state.is_none() {
            info!(%lane, %topic, "lane opened");
        }
        Ok(())
    }

    pub(crate) async fn close(
        &self,
        key: &SubscriptionKey,
        reason: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.change(key, LaneChange::Close(key.group.clone()), deadline).await?;
        info!(lane = %key.group, topic = %key.topic, reason, "lane closed");
        Ok(())
    }

    /// Proposes a change of the division that the lane of `key` takes part in.
    pub(crate) async fn change(
        &self,
        key: &SubscriptionKey,
        change: LaneChange,
        deadline: Instant,
    ) -> Result<(), Error> {
        let base = self.view.read(|state| Some(state.catalog.lanes.get(&key.group)?.base.clone()));
        let Some(base) = base else { return Ok(()) };

        let command = ChangeLanes { base, topic: key.topic.clone(), change };
        self.replica.administer(&Command::ChangeLanes(command.into()), deadline).await
    }

    pub(super) fn share_of(&self, key: &SubscriptionKey) -> Option<Share> {
        self.view.read(|state| state.share(&key.group, &key.topic)).filter(|share| share.is_lane)
    }
}

/// Whether a member with this filter wants every message that the open lane takes.
fn covers(share: &Share, filter: &Filter) -> bool {
    takes_all(filter) || share.division.filters_of(&share.group).any(|known| known == filter)
}

fn takes_all(filter: &Filter) -> bool {
    *filter == Filter::Tags(TagFilter::ALL)
}
