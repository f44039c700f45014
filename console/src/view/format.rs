//! Numbers, sizes and times as text.

use std::time::Duration;

use humantime_serde::re::humantime;
use proto::{
    clock::wall_now,
    v2::{MessageType, Permission},
};

use crate::locale::{self, msgid, text, tr};

/// `1,234,567`
pub(crate) fn number(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", self::number(number / 1000), number % 1000),
    }
}

/// `0.4`, `120`, `23.9k`, `1.2M`
pub(crate) fn rate(rate: f64) -> String {
    let (scaled, unit) = match rate {
        1e6.. => (rate / 1e6, "M"),
        1e3.. => (rate / 1e3, "k"),
        _ => (rate, ""),
    };
    let digits = usize::from(scaled < 100.0);
    format!("{}{unit}", format!("{scaled:.digits$}").trim_end_matches(".0"))
}

/// `512 B`, `1.5 MiB`
pub(crate) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes} B"),
        power => {
            format!("{:.1} {}", bytes as f64 / 1024_u64.pow(power) as f64, UNITS[power as usize])
        }
    }
}

/// Milliseconds since 1970, in the browser's time zone.
pub(crate) fn time(millis: u64) -> String {
    local_time(millis, "%Y-%m-%d %H:%M:%S")
}

pub(super) fn exact_time(millis: u64) -> String {
    local_time(millis, "%Y-%m-%d %H:%M:%S%.3f")
}

pub(crate) fn time_with_zone(millis: u64) -> String {
    format!("{} {}", time(millis), locale::zone_name())
}

pub(super) fn time_of_day(millis: u64) -> String {
    local_time(millis, "%H:%M:%S")
}

fn local_time(millis: u64, format: &str) -> String {
    let time = i64::try_from(millis)
        .ok()
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    let time = time.map(|time| locale::zone().to_datetime(time));
    time.map_or_else(|| format!("{millis} ms"), |time| time.strftime(format).to_string())
}

/// `5s ago`, `in 2h 10m`
pub(crate) fn relative(millis: u64) -> String {
    let now = wall_now().0;
    let span = span(now.abs_diff(millis));
    if millis > now { text("in {0}", &[&span]) } else { text("{0} ago", &[&span]) }.to_string()
}

/// Milliseconds, in their two largest units.
pub(crate) fn span(millis: u64) -> String {
    let seconds = millis / 1000;
    let parts = [
        (seconds / 86_400, msgid("{0}d")),
        (seconds / 3600 % 24, msgid("{0}h")),
        (seconds / 60 % 60, msgid("{0}m")),
        (seconds % 60, msgid("{0}s")),
    ];
    let first = parts.iter().position(|(count, _)| *count > 0).unwrap_or(parts.len() - 1);
    let shown = parts[first..].iter().take(2).filter(|(count, _)| *count > 0 || seconds == 0);
    shown.map(|(count, unit)| text(unit, &[count]).to_string()).collect::<Vec<_>>().join(" ")
}

/// Milliseconds, to a tenth of a second.
pub(crate) fn seconds(millis: u64) -> String {
    text(msgid("{0}s"), &[&format!("{:.1}", millis as f64 / 1e3)]).to_string()
}

/// Milliseconds, exactly, as a form reads them back.
pub(crate) fn duration(millis: u64) -> String {
    humantime::format_duration(Duration::from_millis(millis)).to_string().replace(' ', "")
}

/// A topic's retention time; empty for the broker's default.
pub(crate) fn retention(millis: u64) -> String {
    match millis {
        0 => String::new(),
        u64::MAX => "forever".to_owned(),
        _ => duration(millis),
    }
}

pub(crate) fn permission(permission: i32) -> &'static str {
    match Permission::try_from(permission).unwrap_or_default() {
        Permission::ReadWrite => tr("read and write"),
        Permission::Read => tr("read only"),
        Permission::Write => tr("write only"),
        Permission::None | Permission::Unspecified => tr("none"),
    }
}

pub(crate) fn message_types(types: &[i32]) -> Vec<&'static str> {
    types
        .iter()
        .map(|kind| MessageType::try_from(*kind).unwrap_or_default().as_str_name())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_and_extreme_values_are_readable() {
        assert_eq!([0, 999, 1_002_003].map(number), ["0", "999", "1,002,003"]);
        assert_eq!([0.0, 0.44, 120.4, 23_940.0].map(rate), ["0", "0.4", "120", "23.9k"]);
        assert_eq!([0, 1536, u64::MAX].map(bytes), ["0 B", "1.5 KiB", "16.0 EiB"]);
        assert_eq!([0, u64::MAX].map(time), ["1970-01-01 00:00:00", "18446744073709551615 ms"]);
        assert_eq!([999, 61_000, 90_000_000].map(span), ["0s", "1m 1s", "1d 1h"]);
    }
}
