//! The times of restore points, as text.

use proto::Timestamp;

/// Formats a time as [`parse_time`] reads it.
pub fn format_time(time: Timestamp) -> String {
    let parsed =
        i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    parsed.map_or_else(|| time.0.to_string(), |time| format!("{time:.3}"))
}

/// Parses RFC 3339, or milliseconds since 1970.
///
/// # Errors
/// The expected formats.
pub fn parse_time(text: &str) -> Result<Timestamp, String> {
    let rfc_3339 = || text.parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok();
    text.parse().ok().or_else(rfc_3339).map(Timestamp).ok_or_else(|| {
        "expected a time with its zone, such as 2026-01-02T10:00:00+08:00 or 2026-01-02T02:00:00Z, \
         or milliseconds since 1970"
            .to_owned()
    })
}
