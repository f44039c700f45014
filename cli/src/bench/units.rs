//! Parses durations in flags, and formats latencies.

use std::time::Duration;

/// Longer durations mean the same, and would overflow a deadline.
const FOREVER: Duration = Duration::from_hours(100 * 365 * 24);

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    Ok(proto::units::parse_duration(text)?.min(FOREVER))
}

/// Formats milliseconds with about three significant digits.
pub(super) fn format_ms(ms: f64) -> String {
    match ms {
        _ if ms < 10.0 => format!("{ms:.2}"),
        _ if ms < 100.0 => format!("{ms:.1}"),
        _ => format!("{ms:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        for bad in ["10", "s", "-1s"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn milliseconds_have_fitting_precision() {
        assert_eq!(format_ms(0.7), "0.70");
        assert_eq!(format_ms(12.34), "12.3");
        assert_eq!(format_ms(1234.5), "1234");
    }
}
