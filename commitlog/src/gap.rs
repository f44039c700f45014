//! Gaps: runs of removed segments between two that stay.
//!
//! Each gap has a marker, an empty file whose name describes it. The marker is durable before a
//! segment of the gap is removed, so an absent segment without one is corruption. A marker only
//! explains an absence: it never hides or removes a segment of this log.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::disk::Disk;
use crate::error::Error;
use crate::position::{LogId, LogOffset};
use crate::spares::allocation_error;
use crate::verify::Extent;

/// The suffix of a marker.
pub(crate) const MARKER: &str = ".gap";
/// The suffix of a marker of the log that is about to replace this one.
pub(crate) const INCOMING_MARKER: &str = ".gap-in";

/// The gaps of a log, by their start.
pub(crate) type Gaps = BTreeMap<LogOffset, Gap>;

/// A run of removed segments. Their entries are purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The base of the first removed segment.
    pub start: LogOffset,
    /// The base of the segment after the gap.
    pub end: LogOffset,
    /// The last entry before the gap. The header that named it was removed.
    pub after: LogId,
}

impl Gap {
    /// The gaps of a log that has these segments, oldest first.
    #[must_use]
    pub fn between(segments: &[Extent]) -> Vec<Self> {
        let after_each = segments.array_windows().map(|[older, newer]| Self {
            start: older.base + older.len,
            end: newer.base,
            after: older.last,
        });
        after_each.filter(|gap| gap.start < gap.end).collect()
    }

    #[must_use]
    pub fn offsets(&self) -> Range<LogOffset> {
        self.start..self.end
    }

    /// The file name of its marker.
    #[must_use]
    pub fn marker_name(&self) -> String {
        self.name(MARKER)
    }

    /// The gap that a marker describes; `None` for other names.
    #[must_use]
    pub fn from_marker_name(name: &str) -> Option<Self> {
        Self::parse(name, MARKER)
    }

    pub(crate) fn name(&self, suffix: &str) -> String {
        format!("{:020}-{:020}-{}{suffix}", self.start.0, self.end.0, self.after)
    }

    fn parse(name: &str, suffix: &str) -> Option<Self> {
        let mut fields = name.strip_suffix(suffix)?.split('-');
        let mut next = || fields.next()?.parse::<u64>().ok();
        let start = LogOffset(next()?);
        let end = LogOffset(next()?);
        let after = LogId::new(next()?, next()?);

        let gap = Self { start, end, after };
        (start < end && gap.name(suffix) == name).then_some(gap)
    }
}

/// The gaps that have a marker with this suffix among `names`.
pub(crate) fn markers(names: &[String], suffix: &str) -> Vec<Gap> {
    names.iter().filter_map(|name| Gap::parse(name, suffix)).collect()
}

/// Creates a marker unless it exists. Its name is durable after the next sync of the directory.
///
/// # Errors
/// `DiskFull` changes nothing; any other error is fatal.
pub(crate) fn create_marker(disk: &dyn Disk, name: &str) -> Result<(), Error> {
    match disk.create(name) {
        Ok(file) => file.sync_data().map_err(|error| Error::io("sync", name, error)),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(allocation_error("create", name, error)),
    }
}

/// Removes the markers with this suffix, except those of `gaps`.
pub(crate) fn remove_other_markers(
    disk: &dyn Disk,
    suffix: &str,
    gaps: &Gaps,
) -> Result<(), Error> {
    let names = disk.list().map_err(|error| Error::io("list", ".", error))?;
    for marked in markers(&names, suffix) {
        if gaps.get(&marked.start) != Some(&marked) {
            let name = marked.name(suffix);
            disk.remove(&name).map_err(|error| Error::io("remove", &name, error))?;
        }
    }
    Ok(())
}

/// The gap that explains why the segments of `absent` do not exist.
///
/// # Errors
/// The base of a segment that is missing.
pub(crate) fn explain(markers: &[Gap], absent: &Range<LogOffset>) -> Result<Gap, LogOffset> {
    let from_start =
        markers.iter().filter(|gap| gap.start == absent.start && gap.end <= absent.end);
    match from_start.max_by_key(|gap| gap.end) {
        Some(gap) if gap.end == absent.end => Ok(*gap),
        Some(gap) => Err(gap.end),
        None => Err(absent.start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_marker_is_fixed() {
        let gap = Gap { start: LogOffset(8192), end: LogOffset(24576), after: LogId::new(3, 17) };
        let name = "00000000000000008192-00000000000000024576-3-17.gap";
        assert_eq!(gap.marker_name(), name);
        assert_eq!(Gap::from_marker_name(name), Some(gap));

        for other in ["8192-24576-3-17.gap", "00000000000000008192.seg", &gap.name(INCOMING_MARKER)]
        {
            assert_eq!(Gap::from_marker_name(other), None, "{other}");
        }
    }
}
