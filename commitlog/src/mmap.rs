//! Read-only maps, of sealed segments and of the program: the only unsafe code of the workspace.
#![expect(unsafe_code, reason = "memory maps are shared with the file system")]

use std::fs::File;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use memmap2::MmapOptions;

/// Maps the file. Slices of the result keep the map alive, even after the file is unlinked.
#[cfg(not(miri))]
pub(crate) fn map(file: &File) -> io::Result<Bytes> {
    // SAFETY: the bytes must not change while the map lives. Only sealed, synced and committed
    // segments are mapped (`Segment::map`): the writer has moved on to the next file, truncation
    // never reaches committed entries, files are never shortened, a file is recycled only once
    // its map is unique, unlinking leaves maps valid, and the directory lock keeps other
    // processes of ours out.
    let map = unsafe { MmapOptions::new().map(file)? };
    Ok(Bytes::from_owner(map))
}

/// Miri cannot map files.
#[cfg(miri)]
pub(crate) fn map(mut file: &File) -> io::Result<Bytes> {
    use std::io::{Read, Seek, SeekFrom};
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(0))?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Takes the program's code and constants out of resident memory, for the end of start-up: its
/// relocations and much of its code are never needed again. The pages stay in the page cache, and
/// those that are still in use come back with a minor fault.
///
/// # Errors
/// `/proc` is not mounted, or the memory is locked.
pub fn release_program_pages() -> io::Result<()> {
    let maps = std::fs::read_to_string("/proc/self/maps")?;
    let program = std::env::current_exe()?;
    for range in unmodified_ranges(&maps, &program.to_string_lossy()) {
        let start = std::ptr::without_provenance_mut(range.start);
        // SAFETY: the range is a whole mapping of the program's file that was never writable, so a
        // fault restores the same bytes. The kernel refuses writes to a running program's file.
        if unsafe { libc::madvise(start, range.len(), libc::MADV_DONTNEED) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// The code and the first segment of `program`. A later read-only segment may hold relocated data.
fn unmodified_ranges(maps: &str, program: &str) -> Vec<Range<usize>> {
    let number = |hex| usize::from_str_radix(hex, 16).ok();
    let own = maps.lines().filter(|line| line.ends_with(&format!(" {program}")));
    own.filter_map(|line| {
        let mut fields = line.split(' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let is_unmodified =
            matches!((fields.next()?, number(fields.next()?)?), ("r-xp", _) | ("r--p", 0));
        is_unmodified.then_some(number(start)?..number(end)?)
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relocated_data_and_other_files_are_not_released() {
        let maps = "1000-2000 r--p 00000000 fe:00 7   /bin/broker\n\
                    2000-5000 r-xp 00001000 fe:00 7   /bin/broker\n\
                    5000-6000 r--p 00004000 fe:00 7   /bin/broker\n\
                    6000-7000 rw-p 00005000 fe:00 7   /bin/broker\n\
                    8000-9000 r-xp 00001000 fe:00 8   /usr/bin/broker\n";
        assert_eq!(unmodified_ranges(maps, "/bin/broker"), [0x1000..0x2000, 0x2000..0x5000]);
    }
}
