//! Parses and formats times. Every time that is printed can be given to any flag for a time.

use std::{str::FromStr, time::Duration};

use anyhow::{Context, Result, bail};
use jiff::{civil::DateTime, tz::TimeZone};
use proto::{Timestamp, clock::wall_now, units::parse_duration};

use crate::terminal;

tokio::task_local! {
    /// The command's `--timeZone`.
    pub(crate) static ZONE: Option<TimeZone>;
}

fn chosen_zone() -> Option<TimeZone> {
    ZONE.try_with(Clone::clone).ok().flatten()
}

/// Parses `--timeZone`.
pub(crate) fn parse_zone(text: &str) -> Result<TimeZone> {
    match text.to_lowercase().as_str() {
        "local" => TimeZone::try_system().context("this machine's time zone is unknown"),
        "utc" => Ok(TimeZone::UTC),
        _ => jiff::fmt::temporal::DateTimeParser::new().parse_time_zone(text).context(
            "expected local, UTC, an offset such as +08:00 or a name such as Asia/Shanghai",
        ),
    }
}

/// Formats a time with the offset of `--timeZone`, if that is given.
pub(crate) fn rfc_3339(time: Timestamp) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(time.0.try_into().ok()?).ok()?;
    Some(format!("{:.3}", time.display_with_offset(chosen_zone()?.to_offset(time))))
}

/// The value of every flag for a time. `docs/operations/mqadmin.md` lists its forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeArg {
    Now,
    Ago(Duration),
    Ahead(Duration),
    At(Timestamp),
    /// A date, or a time as the tables print it.
    WithoutZone(DateTime),
    /// In a syntax of RocketMQ's tools, which read it as local time.
    RocketMq(DateTime),
}

impl TimeArg {
    /// A time without a zone is read in `--timeZone`, or else in UTC.
    pub(crate) fn timestamp(self) -> Timestamp {
        let zone = chosen_zone().unwrap_or(TimeZone::UTC);
        // As the end of a range, 0 would mean that there is no end.
        let after_epoch = |time: Timestamp| Timestamp(time.0.max(1));

        match self {
            Self::Now => wall_now(),
            Self::Ago(duration) => after_epoch(wall_now().minus(duration)),
            Self::Ahead(duration) => wall_now().plus(duration),
            Self::At(time) => time,
            Self::WithoutZone(time) => after_epoch(in_zone(time, &zone)),
            Self::RocketMq(time) => in_zone(time, &zone),
        }
    }

    /// The time if it was meant as local time, if that differs and no zone was chosen.
    fn as_local_time(self) -> Option<Timestamp> {
        let (Self::WithoutZone(time) | Self::RocketMq(time), None) = (self, chosen_zone()) else {
            return None;
        };
        Some(in_zone(time, &TimeZone::system())).filter(|local| *local != self.timestamp())
    }

    pub(crate) fn warn_if_ambiguous(self) {
        if matches!(self, Self::RocketMq(_))
            && let Some(local) = self.as_local_time()
        {
            terminal::warn(&format!(
                "the time is read as {} UTC; RocketMQ reads it as local time, which is {} UTC. Choose with --timeZone local or --timeZone UTC",
                format_time(self.timestamp().0),
                format_time(local.0)
            ));
        }
    }

    /// Refuses a reset that is probably meant as a rewind, but skips everything.
    pub(crate) fn check_reset(self) -> Result<()> {
        let now = wall_now();
        if self.timestamp() > now && self.as_local_time().is_some_and(|local| local <= now) {
            bail!(
                "the time is in the future in UTC, so the reset would skip every unread message; add --timeZone local or --timeZone UTC"
            );
        }
        if self.timestamp() > now.plus(Duration::from_hours(24)) {
            bail!(
                "{} is in the future, so the reset would skip every unread message; for that, give -s now",
                format_time_with_zone(self.timestamp().0)
            );
        }
        Ok(())
    }
}

impl FromStr for TimeArg {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        // In RocketMQ's tools, -1 means the latest.
        if text == "now" || text == "-1" {
            return Ok(Self::Now);
        }
        if let Ok(number) = text.parse() {
            return of_number(number);
        }

        let time = relative(text).or_else(|| with_zone(text)).or_else(|| without_zone(text));
        time.with_context(|| {
            format!(
                "{text:?} is not a time: use now, -1h, 2026-01-02, \"2026-01-02 10:00:00\", \
                 2026-01-02T10:00:00+08:00, milliseconds, yyyyMMddHHmmss or yyyy-MM-dd#HH:mm:ss:SSS"
            )
        })
    }
}

/// A duration with a sign, such as `-1h` or `+30m`.
fn relative(text: &str) -> Option<TimeArg> {
    if let Some(duration) = text.strip_prefix('-') {
        return parse_duration(duration).ok().map(TimeArg::Ago);
    }
    parse_duration(text.strip_prefix('+')?).ok().map(TimeArg::Ahead)
}

/// RFC 3339, or the output of [`format_time_with_zone`].
fn with_zone(text: &str) -> Option<TimeArg> {
    let text = text.strip_suffix(" UTC").map_or_else(|| text.to_owned(), |time| format!("{time}Z"));
    let time: jiff::Timestamp = text.parse().ok()?;
    Some(TimeArg::At(millis(time)))
}

fn without_zone(text: &str) -> Option<TimeArg> {
    if text.contains('#') {
        return rocketmq_date(text).map(TimeArg::RocketMq);
    }
    // The parser would accept a zone in brackets, and ignore it.
    if text.contains('[') {
        return None;
    }

    let time: DateTime = text.parse().ok()?;
    (time.year() >= 1970).then_some(TimeArg::WithoutZone(time))
}

/// The number of digits tells a date from milliseconds, and shows another unit.
fn of_number(number: u64) -> Result<TimeArg> {
    let digits = number.to_string();
    // Scripts write these for "no end".
    let is_endless =
        number >= i64::MAX.cast_unsigned() || digits.bytes().all(|digit| digit == b'9');
    let looks_like = match digits.len() {
        _ if is_endless => return Ok(TimeArg::At(Timestamp(number))),
        ..=7 | 13 => return Ok(TimeArg::At(Timestamp(number))),
        14 | 17 => match compact_date(&digits) {
            Some(time) => return Ok(TimeArg::RocketMq(time)),
            None => "yyyyMMddHHmmss, but is no date",
        },
        8 | 12 => "a date without its whole time of day",
        9..=11 => "seconds",
        _ => "microseconds or nanoseconds",
    };
    bail!(
        "{digits} looks like {looks_like}: write milliseconds since 1970 (13 digits), yyyyMMddHHmmss or yyyy-MM-dd"
    )
}

/// `yyyyMMddHHmmss`, with or without milliseconds.
fn compact_date(digits: &str) -> Option<DateTime> {
    let (seconds, ms) = digits.split_at(14);
    let time = DateTime::strptime("%Y%m%d%H%M%S", seconds).ok()?;
    time.with().millisecond(ms.parse().unwrap_or(0)).build().ok().filter(|time| time.year() >= 1970)
}

/// `yyyy-MM-dd#HH:mm:ss:SSS`.
fn rocketmq_date(text: &str) -> Option<DateTime> {
    let (seconds, ms) = text.rsplit_once(':')?;
    let time = DateTime::strptime("%Y-%m-%d#%H:%M:%S", seconds).ok()?;
    time.with().millisecond(ms.parse().ok()?).build().ok().filter(|time| time.year() >= 1970)
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Timestamp {
    millis(zone.to_timestamp(time).unwrap_or(jiff::Timestamp::MAX))
}

fn millis(time: jiff::Timestamp) -> Timestamp {
    Timestamp(time.as_millisecond().try_into().unwrap_or(0))
}

/// Formats a time in UTC, or in `--timeZone` with its offset.
pub(crate) fn format_time(ms: u64) -> String {
    if ms == 0 {
        return "-".to_owned();
    }
    let time = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    match (time, chosen_zone()) {
        (None, _) => ms.to_string(),
        (Some(time), None) => time.strftime("%F %T%.3f").to_string(),
        (Some(time), Some(zone)) => {
            time.to_zoned_datetime(zone).strftime("%F %T%.3f%:z").to_string()
        }
    }
}

/// Like [`format_time`], for a sentence, which has no heading that names UTC.
pub(crate) fn format_time_with_zone(ms: u64) -> String {
    format!("{}{}", format_time(ms), if chosen_zone().is_none() { " UTC" } else { "" })
}

/// The heading of a column of times. With `--timeZone` each time carries its own offset.
pub(crate) fn heading(text: &'static str) -> &'static str {
    if chosen_zone().is_some() { text.trim_end_matches(" (UTC)") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Option<u64> {
        match text.parse() {
            Ok(TimeArg::Now) | Err(_) => None,
            Ok(time) => Some(time.timestamp().0),
        }
    }

    #[test]
    fn a_time_is_now_a_number_or_a_date() {
        assert_eq!("now".parse::<TimeArg>().unwrap(), TimeArg::Now);
        assert_eq!("-1".parse::<TimeArg>().unwrap(), TimeArg::Now);
        assert_eq!(at("1700000000123"), Some(1_700_000_000_123));
        assert_eq!(at("2023-11-14#22:13:20:123"), Some(1_700_000_000_123));
        assert_eq!(at("1970-01-01#00:00:00:000"), Some(0));
        assert_eq!(at("2024-02-29#00:00:00:000"), Some(1_709_164_800_000));
        assert_eq!(at("2023-11-14"), Some(1_699_920_000_000));
        assert_eq!(at("2023-11-14 22:13"), Some(1_699_999_980_000));
        for wrong in [
            "2023-02-29#00:00:00:000",
            "2023-13-01#00:00:00:000",
            "2023-02-29",
            "1969-12-31",
            "2023-11-14T22:13[Asia/Shanghai]",
            "x",
            "1h",
            "-5",
            "--json",
        ] {
            assert_eq!(at(wrong), None, "{wrong}");
            assert!(wrong.parse::<TimeArg>().is_err());
        }
    }

    #[test]
    fn a_number_in_another_unit_is_refused_and_a_compact_date_is_read() {
        assert_eq!(at("20231114221320"), Some(1_700_000_000_000));
        assert_eq!(at("20231114221320123"), Some(1_700_000_000_123));
        assert_eq!(at("0"), Some(0));
        assert_eq!(at("9223372036854775807"), Some(i64::MAX.cast_unsigned()));
        for (wrong, cause) in [
            ("1700000000", "seconds"),
            ("1700000000123456", "microseconds"),
            ("20231114", "without its whole time"),
            ("20231314221320", "is no date"),
        ] {
            let error = wrong.parse::<TimeArg>().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_signed_duration_counts_from_now() {
        let parse = |text: &str| text.parse::<TimeArg>().unwrap();

        assert_eq!(parse("-1h"), TimeArg::Ago(Duration::from_hours(1)));
        assert_eq!(parse("-1h30m"), TimeArg::Ago(Duration::from_mins(90)));
        assert_eq!(parse("+2d"), TimeArg::Ahead(Duration::from_hours(48)));
        assert!(parse("-1h").timestamp() < wall_now());
        assert!(parse("+1h").timestamp() > wall_now());
        assert_eq!(at("-1000years"), Some(1), "0 would be an open end");
    }

    #[test]
    fn every_printed_time_is_read_back_in_every_zone() {
        const TIME: u64 = 1_700_000_000_123;

        for name in [None, Some("UTC"), Some("-03:30"), Some("Asia/Shanghai")] {
            let zone = name.map(|name| parse_zone(name).unwrap());
            ZONE.sync_scope(zone, || {
                let mut printed = vec![format_time(TIME), format_time_with_zone(TIME)];
                printed.push(raftmq_backup::format_time(Timestamp(TIME)));
                printed.extend(rfc_3339(Timestamp(TIME)));

                for text in printed {
                    assert_eq!(at(&text), Some(TIME), "{text} in {name:?}");
                }
            });
        }
    }

    #[test]
    fn a_date_begins_in_the_chosen_zone() {
        let zone = parse_zone("+08:00").unwrap();
        let midnight = ZONE.sync_scope(Some(zone), || at("2023-11-14"));
        assert_eq!(midnight, at("2023-11-13T16:00:00Z"));
    }

    #[test]
    fn what_is_shown_is_what_was_meant() {
        assert_eq!(format_time(1_700_000_000_123), "2023-11-14 22:13:20.123");
        assert_eq!(format_time(1_709_164_800_000), "2024-02-29 00:00:00.000");
        assert_eq!(format_time(0), "-");
    }
}
