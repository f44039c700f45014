//! The clock skew check for gRPC signatures.

use std::time::Duration;

use jiff::{
    civil::DateTime,
    fmt::temporal::DateTimeParser,
    tz::{Offset, TimeZone},
};
use proto::Timestamp;

/// UTC offsets, in minutes, of the time zones that are not a whole number of hours from UTC.
const FRACTIONAL_OFFSETS: [i32; 13] =
    [-570, -210, -150, 210, 270, 330, 345, 390, 525, 570, 630, 765, 825];

/// The accepted range of signature timestamps.
#[derive(Debug, Clone)]
pub(crate) struct ClockRule {
    pub(super) max_skew: Duration,
    /// Seconds by which a client's local time may be ahead of UTC.
    offsets: Vec<i32>,
}

impl ClockRule {
    /// `offsets` is `any`, or a list such as `+00:00,+08:00`.
    pub(super) fn new(max_skew: Duration, offsets: &str) -> Option<Self> {
        let offsets = if offsets == "any" {
            let minutes = (-12..=14).map(|hours| hours * 60).chain(FRACTIONAL_OFFSETS);
            minutes.map(|minutes| minutes * 60).collect()
        } else {
            let offset = |text: &str| {
                let zone: TimeZone = DateTimeParser::new().parse_time_zone(text.trim()).ok()?;
                zone.to_fixed_offset().ok().map(Offset::seconds)
            };
            offsets.split([',', ';']).map(offset).collect::<Option<_>>()?
        };
        Some(Self { max_skew, offsets })
    }

    /// `signed` is `yyyyMMddTHHmmssZ` in the client's time zone, or RFC 3339.
    pub(super) fn accepts(&self, signed: &str, now: Timestamp) -> bool {
        let is_near = |time: jiff::Timestamp, offset: i32| {
            let utc = time.as_second() - i64::from(offset);
            utc.abs_diff((now.0 / 1000).cast_signed()) <= self.max_skew.as_secs()
        };
        match DateTime::strptime("%Y%m%dT%H%M%SZ", signed) {
            Ok(local) => Offset::UTC
                .to_timestamp(local)
                .is_ok_and(|time| self.offsets.iter().any(|offset| is_near(time, *offset))),
            Err(_) => signed.parse().is_ok_and(|time| is_near(time, 0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_accepted_near_now_in_the_listed_zones() {
        // 2023-11-14T22:13:20Z
        let now = Timestamp(1_700_000_000_000);
        for (offsets, signed, expected) in [
            ("any", "20231114T221320Z", true),
            ("any", "20231114T221820Z", true),
            ("any", "20231114T221821Z", false),
            ("any", "20231115T061320Z", true),
            ("any", "20231115T035820Z", true),
            ("any", "20231113T221320Z", false),
            ("any", "2023-11-14T23:13:20.678+01:00", true),
            ("any", "2023-11-14T22:13:20.678+01:00", false),
            ("+00:00", "20231115T061320Z", false),
            ("+00:00, +08:00", "20231115T061320Z", true),
            ("any", "now", false),
        ] {
            let rule = ClockRule::new(Duration::from_mins(5), offsets).unwrap();
            assert_eq!(rule.accepts(signed, now), expected, "{signed} in {offsets}");
        }
        assert!(ClockRule::new(Duration::ZERO, "Asia/Shanghai").is_none());
    }
}
