//! The settings of a lane: a consumer group that takes some of the messages of its base.

use std::time::Duration;

use super::{group::InvalidSpec, values::format_duration};
use crate::{ConsumerGroup, admin::LaneSpec, filter::Expression};

const DEFAULT_FALLBACK_MS: u64 = 60_000;
const MIN_FALLBACK_MS: u64 = 1000;
/// The filter is part of the consumer group's options, whose size is bounded.
const MAX_FILTER_BYTES: usize = 4096;

impl LaneSpec {
    /// How long the lane stays open without a member.
    pub fn fallback(&self) -> Duration {
        Duration::from_millis(self.fallback_ms.unwrap_or(DEFAULT_FALLBACK_MS))
    }

    /// The settings of the lane `group` after this change.
    pub(super) fn applied_to(&self, group: &str, old: Option<&Self>) -> Result<Self, InvalidSpec> {
        if old.is_some_and(|old| old.base != self.base) {
            let why = "a lane keeps its base until it is deleted";
            return Err(InvalidSpec::new("lane", why));
        }
        self.base.parse::<ConsumerGroup>()?;
        if self.base == group {
            return Err(InvalidSpec::new("lane", "a consumer group cannot be its own lane"));
        }

        let names_share = self.filter.is_some() || self.percent.is_some();
        let mut new = old.filter(|_| !names_share).unwrap_or(self).clone();
        let fallback_ms = self.fallback_ms.or(old.and_then(|old| old.fallback_ms));
        new.fallback_ms = Some(fallback_ms.unwrap_or(DEFAULT_FALLBACK_MS));

        new.validate()?;
        Ok(new)
    }

    fn validate(&self) -> Result<(), InvalidSpec> {
        if self.fallback_ms() < MIN_FALLBACK_MS {
            return Err(InvalidSpec::new("lane fallback", "must be at least 1s"));
        }

        match (&self.filter, self.percent) {
            (Some(filter), None) if filter.len() > MAX_FILTER_BYTES => {
                Err(InvalidSpec::new("lane filter", "must be at most 4 KiB"))
            }
            (Some(filter), None) => Ok(filter.parse::<Expression>().map(drop)?),
            (None, Some(1..=100)) => Ok(()),
            (None, Some(_)) => Err(InvalidSpec::new("lane percent", "must be from 1 to 100")),
            (Some(_), Some(_)) | (None, None) => {
                Err(InvalidSpec::new("lane", "needs either a filter or a percentage"))
            }
        }
    }

    /// The values as text, under the keys of a spec file.
    pub(super) fn settings(&self) -> [(&'static str, String); 4] {
        [
            ("lane_of", self.base.clone()),
            ("lane_filter", self.filter().to_owned()),
            ("lane_percent", self.percent.map(|percent| percent.to_string()).unwrap_or_default()),
            ("lane_fallback", format_duration(self.fallback_ms())),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(filter: Option<&str>, percent: Option<u32>, fallback_ms: Option<u64>) -> LaneSpec {
        LaneSpec { base: "billing".into(), filter: filter.map(Into::into), percent, fallback_ms }
    }

    #[test]
    fn a_change_keeps_the_settings_that_it_leaves_out() {
        let first = lane(Some("lane = 'grey'"), None, None).applied_to("grey", None).unwrap();
        assert_eq!(first, lane(Some("lane = 'grey'"), None, Some(60_000)));

        let second = lane(None, None, Some(5000)).applied_to("grey", Some(&first)).unwrap();
        assert_eq!(second, lane(Some("lane = 'grey'"), None, Some(5000)));

        let third = lane(None, Some(5), None).applied_to("grey", Some(&second)).unwrap();
        assert_eq!(third, lane(None, Some(5), Some(5000)));
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        let refusal =
            |change: LaneSpec, group, old| change.applied_to(group, old).unwrap_err().to_string();
        for (change, expected) in [
            (lane(None, None, None), "either a filter or a percentage"),
            (lane(Some("a = 1"), Some(5), None), "either a filter or a percentage"),
            (lane(None, Some(0), None), "from 1 to 100"),
            (lane(None, Some(101), None), "from 1 to 100"),
            (lane(None, Some(5), Some(999)), "at least 1s"),
            (lane(Some("lane ="), None, None), "lane filter"),
        ] {
            assert!(refusal(change, "grey", None).contains(expected), "{expected}");
        }

        let valid = lane(None, Some(5), None);
        assert!(refusal(valid.clone(), "billing", None).contains("its own lane"));
        assert!(refusal(LaneSpec::default(), "grey", Some(&valid)).contains("keeps its base"));
    }
}
