//! Byte sizes in settings, flags and reports.

/// The units that sizes are written in, largest first.
const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// Further suffixes that are accepted as input.
const ABBREVIATIONS: [(&str, u64); 5] =
    [("G", 1 << 30), ("M", 1 << 20), ("K", 1 << 10), ("k", 1 << 10), ("B", 1)];

/// Parses a number of bytes such as `512`, `64KiB`, `4 MiB` or `1G`. All units are binary.
///
/// # Errors
/// The text is not an integer with an optional unit, or the size does not fit in `T`.
pub fn parse_size<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let mut suffixes = UNITS.iter().chain(&ABBREVIATIONS);
    let (digits, factor) = suffixes
        .find_map(|(suffix, factor)| Some((text.strip_suffix(suffix)?, *factor)))
        .unwrap_or((text, 1));
    let bytes = digits.trim().parse::<u64>().ok().and_then(|count| count.checked_mul(factor));
    bytes
        .and_then(|bytes| T::try_from(bytes).ok())
        .ok_or_else(|| format!("{text:?} is not a size: write 512, 64KiB, 4MiB or 1GiB"))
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
            (&["1GiB", "1G"], 1 << 30),
        ] {
            for text in spellings {
                assert_eq!(parse_size(text), Ok(bytes), "{text}");
            }
        }
    }

    #[test]
    fn malformed_and_overflowing_sizes_are_rejected() {
        for text in ["", "KiB", "-1", "1.5MiB", "4MB", "4 apples", "99999999999GiB"] {
            assert!(parse_size::<u64>(text).is_err(), "{text}");
        }
        assert!(parse_size::<u32>("4GiB").is_err());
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
