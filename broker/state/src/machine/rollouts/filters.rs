//! The filters of a rollout, as they are stored and as requests use them.

use bytes::{BufMut, BytesMut};
use proto::v2::FilterExpression;
use proto::{Filter, TagFilter};

use crate::machine::base::codec::enum_byte;
use crate::machine::base::{DecodeError, Field, Input};

/// Whether messages are held for a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FilterStatus {
    Awaited = 0,
    /// Its members have left an ordered consumer group. It is awaited again if one returns.
    Departed = 1,
    /// An operator has ended the wait for it.
    Released = 2,
}

/// The stored form of [`RolloutFilters`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterList {
    /// The oldest filter comes first.
    pub filters: Vec<(FilterExpression, FilterStatus)>,
    pub has_locked: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct RolloutFilters {
    /// The oldest filter comes first.
    pub filters: Vec<RecordedFilter>,
    /// A member has locked a queue, so the consumer group is ordered even while its locks have lapsed.
    pub has_locked: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RecordedFilter {
    pub filter: Filter,
    pub status: FilterStatus,
}

impl FilterList {
    /// A full list may lack filters, so it counts as wanting every message.
    pub const MAX_FILTERS: usize = 8;

    pub(crate) fn awaited(expressions: Vec<FilterExpression>) -> Self {
        let filters = expressions.into_iter().map(|filter| (filter, FilterStatus::Awaited));
        Self { filters: filters.collect(), has_locked: false }
    }

    /// Whether the expressions alone describe it, as they do at feature level 10.
    pub fn is_plain(&self) -> bool {
        !self.has_locked && self.filters.iter().all(|(_, status)| *status == FilterStatus::Awaited)
    }

    /// An invalid expression matches every message.
    pub(super) fn parse(&self) -> RolloutFilters {
        let parse = |(expression, status): &(FilterExpression, FilterStatus)| RecordedFilter {
            filter: Filter::from_expression(Some(expression))
                .unwrap_or(Filter::Tags(TagFilter::ALL)),
            status: *status,
        };
        let filters = self.filters.iter().map(parse).collect();
        RolloutFilters { filters, has_locked: self.has_locked }
    }

    pub fn expressions(&self) -> Vec<FilterExpression> {
        self.filters.iter().map(|(expression, _)| expression.clone()).collect()
    }

    /// Writes the part that follows the expressions.
    pub(super) fn encode_statuses(&self, out: &mut BytesMut) {
        out.put_u8(self.has_locked.into());
        for (_, status) in &self.filters {
            out.put_u8(*status as u8);
        }
    }

    pub(super) fn decode_statuses(&mut self, input: &mut Input) -> Result<(), DecodeError> {
        self.has_locked = input.flag("has_locked")?;
        for (_, status) in &mut self.filters {
            *status = match input.u8()? {
                0 => FilterStatus::Awaited,
                1 => FilterStatus::Departed,
                2 => FilterStatus::Released,
                value => return Err(DecodeError::UnknownValue { field: "status", value }),
            };
        }
        Ok(())
    }
}

impl RolloutFilters {
    /// `None` if the filter is not recorded.
    pub fn status_of(&self, filter: &Filter) -> Option<FilterStatus> {
        let recorded = self.filters.iter().find(|recorded| recorded.filter == *filter);
        recorded.map(|recorded| recorded.status)
    }

    /// The filters for which messages are held, oldest first.
    pub fn awaited(&self) -> impl Iterator<Item = &Filter> {
        let awaited = self.filters.iter().filter(|known| known.status == FilterStatus::Awaited);
        awaited.map(|known| &known.filter)
    }
}

impl Field for FilterExpression {
    const MIN_BYTES: usize = 5;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u8(enum_byte(self.r#type));
        out.put_u32(u32::try_from(self.expression.len()).expect("filters are bounded"));
        out.put_slice(self.expression.as_bytes());
    }

    fn decode_field(input: &mut Input, _: &'static str) -> Result<Self, DecodeError> {
        let kind = input.u8()?;
        let len = input.u32()?;
        let bytes = input.take(len as usize)?;
        let expression = String::from_utf8(bytes.into())
            .map_err(|_| DecodeError::NotText { field: "filter" })?;
        Ok(Self { r#type: kind.into(), expression })
    }
}
