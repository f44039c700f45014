//! How a consumer group and its lanes divide the messages of one topic.

use std::collections::BTreeMap;

use bytes::BytesMut;
use proto::admin::LaneSpec;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::v2::{FilterExpression, FilterType};
use proto::{ConsumerGroup, Filter, QueueId, QueueOffset};
use twox_hash::XxHash3_64;

use crate::machine::base::{DecodeError, Field, Input, layout};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Division {
    /// The lanes that are not closed.
    lanes: BTreeMap<ConsumerGroup, LaneState>,
    /// Oldest first. The messages before the first one are the base's.
    periods: Vec<Period>,
    /// By queue. The base was reset to read the messages below these offsets again, and gets them all.
    replayed: Vec<QueueOffset>,
}

layout!(struct Division { lanes, periods with long_list, replayed with long_list });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneState {
    Open,
    /// It takes no more messages, and has yet to return its unfinished ones.
    Closing,
}

layout! {
    enum LaneState as "lane state" {
        0 => Open,
        1 => Closing,
    }
}

/// The messages that were stored while the same lanes were open, with the same rules.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Period {
    /// By queue: the end of the queue when the period began.
    from: Vec<QueueOffset>,
    /// The first one that matches a message takes it.
    claims: Vec<Claim>,
}

layout!(struct Period { claims, from with long_list });

/// The messages that one lane takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    lane: ConsumerGroup,
    selector: Selector,
    /// The filters of the lane's members. A message that one of them rejects stays with the base.
    filters: Vec<StoredFilter>,
    /// The lane has closed and returned the rest, so nobody gets these messages any more.
    is_settled: bool,
}

layout!(struct Claim { lane, selector, filters, is_settled });

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Selector {
    Filter(StoredFilter),
    Percent(u32),
}

layout! {
    enum Selector as "selector" {
        0 => Filter(filter),
        1 => Percent(percent),
    }
}

/// Only the expression is stored. An invalid one matches no message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredFilter {
    expression: FilterExpression,
    parsed: Option<Filter>,
}

impl Division {
    /// No lane opens while a division has this many periods that the base has not passed.
    pub const MAX_PERIODS: usize = 256;

    pub fn lanes(&self) -> &BTreeMap<ConsumerGroup, LaneState> {
        &self.lanes
    }

    pub fn is_full(&self) -> bool {
        self.periods.len() >= Self::MAX_PERIODS
    }

    /// The filters of an open lane's members.
    pub fn filters_of(&self, lane: &ConsumerGroup) -> impl Iterator<Item = &Filter> {
        let filters = self.claim_of(lane).into_iter().flat_map(|claim| &claim.filters);
        filters.filter_map(|filter| filter.parsed.as_ref())
    }

    /// Whether a message belongs to `lane`, or without one to the base.
    pub fn belongs_to(
        &self,
        lane: Option<&ConsumerGroup>,
        (queue, offset): (QueueId, QueueOffset),
        message: &BorrowedMessage<'_>,
        cluster: &str,
    ) -> bool {
        let period = self.periods.iter().rfind(|period| of_queue(&period.from, queue) <= offset);
        let claims = period.map_or(&[][..], |period| &period.claims);
        let taker = claims.iter().find(|claim| claim.matches(message, cluster));

        match lane {
            Some(lane) => taker.is_some_and(|claim| claim.is_held_by(lane)),
            None => taker.is_none() || offset < of_queue(&self.replayed, queue),
        }
    }

    /// The offset at which a closing lane stopped taking messages.
    pub(crate) fn end_of(&self, lane: &ConsumerGroup, queue: QueueId) -> QueueOffset {
        let has_lane = |period: &Period| period.claims.iter().any(|claim| claim.is_held_by(lane));
        let later = self.periods.iter().rposition(has_lane).map(|last| last + 1);

        let next_period = later.and_then(|index| self.periods.get(index));
        next_period.map_or(QueueOffset(0), |period| of_queue(&period.from, queue))
    }

    /// The number of leading periods that nobody needs any more. `committed` returns the offset of a
    /// lane, or without one of the base.
    pub(crate) fn passed_periods(
        &self,
        committed: impl Fn(Option<&ConsumerGroup>, QueueId) -> QueueOffset,
    ) -> usize {
        let is_passed = |(index, period): &(usize, &Period)| {
            let Some(next) = self.periods.get(index + 1) else { return period.claims.is_empty() };
            let holders = period.claims.iter().filter(|claim| !claim.is_settled);
            let mut readers = holders.map(|claim| Some(&claim.lane)).chain([None]);

            let has_passed = |reader| {
                (0..).map(QueueId).zip(&next.from).all(|(queue, end)| {
                    *end == of_queue(&period.from, queue) || *end <= committed(reader, queue)
                })
            };
            period.claims.is_empty() || readers.all(has_passed)
        };
        self.periods.iter().enumerate().take_while(is_passed).count()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.is_empty() && self.periods.is_empty()
    }

    pub(crate) fn claim_of(&self, lane: &ConsumerGroup) -> Option<&Claim> {
        self.periods.last()?.claims.iter().find(|claim| claim.lane == *lane)
    }

    /// Opens a lane at the queues' `ends`, or replaces its claim from there on.
    pub(crate) fn open(&mut self, claim: Claim, ends: Vec<QueueOffset>) {
        self.lanes.insert(claim.lane.clone(), LaneState::Open);

        let mut claims = self.claims_without(&claim.lane);
        claims.push(claim);
        claims.sort_by_key(|claim| {
            (matches!(claim.selector, Selector::Percent(_)), claim.lane.clone())
        });
        self.begin_period(Period { from: ends, claims });
    }

    pub(crate) fn close(&mut self, lane: &ConsumerGroup, ends: Vec<QueueOffset>) {
        self.lanes.insert(lane.clone(), LaneState::Closing);
        self.begin_period(Period { from: ends, claims: self.claims_without(lane) });
    }

    /// Ends a closing lane. If it opens again, it gets none of its earlier messages.
    pub(crate) fn settle(&mut self, lane: &ConsumerGroup) {
        self.lanes.remove(lane);
        for claim in self.periods.iter_mut().flat_map(|period| &mut period.claims) {
            claim.is_settled |= claim.lane == *lane;
        }
    }

    pub(crate) fn forget_periods(&mut self, count: usize) {
        self.periods.drain(..count);
    }

    /// Gives the base every message below `end`.
    pub(crate) fn replay_below(&mut self, queue: QueueId, end: QueueOffset) {
        let index = queue.0 as usize;
        self.replayed.resize(self.replayed.len().max(index + 1), QueueOffset(0));
        self.replayed[index] = end.max(self.replayed[index]);
    }

    fn claims_without(&self, lane: &ConsumerGroup) -> Vec<Claim> {
        let current = self.periods.last().into_iter().flat_map(|period| &period.claims);
        current.filter(|claim| claim.lane != *lane).cloned().collect()
    }

    fn begin_period(&mut self, period: Period) {
        // A period without a message is not kept.
        self.periods.pop_if(|last| last.from == period.from);
        self.periods.push(period);
    }
}

/// A queue that was added later has only later messages.
fn of_queue(offsets: &[QueueOffset], queue: QueueId) -> QueueOffset {
    offsets.get(queue.0 as usize).copied().unwrap_or_default()
}

impl Claim {
    pub(crate) fn new(
        lane: ConsumerGroup,
        spec: &LaneSpec,
        filters: Vec<FilterExpression>,
    ) -> Self {
        let filters = filters.into_iter().map(StoredFilter::new).collect();
        Self { lane, selector: Selector::of(spec), filters, is_settled: false }
    }

    pub(crate) fn with_selector(&self, selector: Selector) -> Self {
        Self { selector, ..self.clone() }
    }

    fn is_held_by(&self, lane: &ConsumerGroup) -> bool {
        !self.is_settled && self.lane == *lane
    }

    fn matches(&self, message: &BorrowedMessage<'_>, cluster: &str) -> bool {
        let is_selected = match &self.selector {
            Selector::Filter(filter) => filter.matches(message, cluster),
            Selector::Percent(percent) => percentile(&self.lane, message) < u64::from(*percent),
        };
        is_selected && self.filters.iter().all(|filter| filter.matches(message, cluster))
    }
}

/// From 0 to 99, and independent for each lane. All replicas and releases must agree on it.
fn percentile(lane: &ConsumerGroup, message: &BorrowedMessage<'_>) -> u64 {
    let group = Some(message.message_group()).filter(|group| !group.is_empty());
    let key = group.or_else(|| message.keys().next()).unwrap_or_else(|| message.message_id());

    XxHash3_64::oneshot_with_seed(proto::tag_hash(lane.as_str()), key) % 100
}

impl Selector {
    pub(crate) fn of(spec: &LaneSpec) -> Self {
        match spec.filter.clone() {
            Some(expression) => Self::Filter(StoredFilter::new(FilterExpression {
                r#type: FilterType::Sql.into(),
                expression,
            })),
            None => Self::Percent(spec.percent()),
        }
    }
}

impl StoredFilter {
    fn new(expression: FilterExpression) -> Self {
        Self { parsed: Filter::from_expression(Some(&expression)).ok(), expression }
    }

    fn matches(&self, message: &BorrowedMessage<'_>, cluster: &str) -> bool {
        self.parsed.as_ref().is_some_and(|filter| filter.matches_stored(message, cluster))
    }
}

impl Field for StoredFilter {
    const MIN_BYTES: usize = <FilterExpression as Field>::MIN_BYTES;

    fn encode_field(&self, out: &mut BytesMut) {
        self.expression.encode_field(out);
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.field(label).map(Self::new)
    }
}

/// A list with a count of four bytes, since a topic can have more queues than two bytes count.
mod long_list {
    use bytes::{BufMut, BytesMut};

    use crate::machine::base::{DecodeError, Field, Input};

    pub(super) fn encode<T: Field>(items: &[T], out: &mut BytesMut) {
        out.put_u32(u32::try_from(items.len()).expect("queues and periods are bounded"));
        for item in items {
            item.encode_field(out);
        }
    }

    pub(super) fn decode<T: Field>(input: &mut Input) -> Result<Vec<T>, DecodeError> {
        (0..input.u32()?).map(|_| input.field("item")).collect()
    }
}
