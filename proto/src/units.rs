//! Sizes and durations in settings, flags and reports.

use std::time::Duration;

use parse_size::{Config, UnitSystem};

/// The units that sizes are written in, largest first.
const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// Parses a number of bytes such as `512`, `10.5GiB`, `512Mi`, `10g` or `10 GB`, in any letter case.
/// `kB`, `MB`, `GB` and `TB` are powers of 1,000, and all other units powers of 1,024.
///
/// # Errors
/// The text is not a number with an optional unit, or the size does not fit in `T`.
pub fn parse_size<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let size = text.trim();
    let size = size.strip_prefix('+').unwrap_or(size);
    let system = if size.ends_with(['b', 'B']) { UnitSystem::Decimal } else { UnitSystem::Binary };
    // A fraction of a byte means that the unit was forgotten.
    let lacks_unit = size.contains('.') && !size.to_lowercase().contains(['k', 'm', 'g', 't', 'p']);
    let bytes = Config::new().with_unit_system(system).parse_size(size).ok();
    bytes
        .filter(|_| !lacks_unit)
        .and_then(|bytes| T::try_from(bytes).ok())
        .ok_or_else(|| format!("{text:?} is not a size: write 512, 64KiB, 4MiB or 1GiB"))
}

/// Parses a duration such as `250ms`, `1.5h`, `1h 30m` or `3 days`.
///
/// # Errors
/// A unit is missing or unknown, or the duration is out of range.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text.trim())
        .map_err(|_| format!("{text:?} is not a duration: write 250ms, 10s, 1.5h or 3days"))
}

/// Parses a duration into milliseconds, which is also the unit of a bare number.
///
/// # Errors
/// It is not a whole number of milliseconds that fits in `T`.
pub fn parse_millis<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    parse_count(text, Duration::from_millis(1), "milliseconds")
}

/// Parses a duration into seconds, which is also the unit of a bare number.
///
/// # Errors
/// It is not a whole number of seconds that fits in `T`.
pub fn parse_seconds<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    parse_count(text, Duration::from_secs(1), "seconds")
}

fn parse_count<T: TryFrom<u64>>(text: &str, unit: Duration, name: &str) -> Result<T, String> {
    let nanos = match text.trim().parse::<u64>() {
        Ok(count) => u128::from(count) * unit.as_nanos(),
        Err(_) => parse_duration(text)?.as_nanos(),
    };
    if !nanos.is_multiple_of(unit.as_nanos()) {
        return Err(format!("{text:?} is not a whole number of {name}"));
    }
    let count = u64::try_from(nanos / unit.as_nanos()).ok();
    count.and_then(|count| T::try_from(count).ok()).ok_or_else(|| format!("{text:?} is too long"))
}

/// Formats a size as the value of a setting, without rounding: `1536`, `4MiB`.
pub fn format_size(bytes: u64) -> String {
    let (count, unit) = in_largest_unit(bytes).unwrap_or((bytes, ""));
    format!("{count}{unit}")
}

/// Formats a size for a report, without rounding: `1536 B`, `4 MiB`.
pub fn display_size(bytes: u64) -> String {
    let (count, unit) = in_largest_unit(bytes).unwrap_or((bytes, "B"));
    format!("{count} {unit}")
}

/// The size in the largest unit that divides it.
fn in_largest_unit(bytes: u64) -> Option<(u64, &'static str)> {
    let (unit, factor) = UNITS.iter().find(|(_, unit)| bytes > 0 && bytes.is_multiple_of(*unit))?;
    Some((bytes / factor, unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_is_parsed() {
        for (spellings, bytes) in [
            (&["512", "512B", " 512 "][..], 512_u64),
            (&["2KiB", "2K", "2k"], 2 << 10),
            (&["4MiB", "4 MiB", "4M"], 4 << 20),
            (&["1GiB", "1G", "1g", "1Gi", "1gib", "+1G"], 1 << 30),
            (&["10.5GiB", "10752Mi"], 21 << 29),
            (&["10 GB", "10gb", "0.01TB"], 10_000_000_000),
        ] {
            for text in spellings {
                assert_eq!(parse_size(text), Ok(bytes), "{text}");
            }
        }
    }

    #[test]
    fn malformed_and_overflowing_sizes_are_rejected() {
        for text in ["", "KiB", "-1", "1.5", "0.4B", "1,5GiB", "4 apples", "99999999999GiB"] {
            assert!(parse_size::<u64>(text).is_err(), "{text}");
        }
        assert!(parse_size::<u32>("4GiB").is_err());
    }

    #[test]
    fn a_bare_number_has_the_unit_of_its_flag() {
        assert_eq!(["72", "72h", "1.5s"].map(parse_millis), [72_u64, 259_200_000, 1500].map(Ok));
        assert_eq!(["72", "1h 30m", "2 days"].map(parse_seconds), [72_u64, 5400, 172_800].map(Ok));
        for text in ["", "-1", "1.5", "500ms", "5 apples", "200years"] {
            assert!(parse_seconds::<u32>(text).is_err(), "{text}");
        }
        assert!(parse_duration("72").is_err());
    }

    #[test]
    fn formatted_sizes_parse_to_the_same_value() {
        for (bytes, setting, report) in
            [(0, "0", "0 B"), (1536, "1536", "1536 B"), (1 << 30, "1GiB", "1 GiB")]
        {
            assert_eq!([format_size(bytes), display_size(bytes)], [setting, report]);
            assert_eq!([parse_size(setting), parse_size(report)], [Ok(bytes), Ok(bytes)]);
        }
    }
}
