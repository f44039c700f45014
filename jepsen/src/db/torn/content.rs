//! The previous content of a file, kept to undo its unsynced changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rand::RngExt;
use rand::rngs::StdRng;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
/// The unit in which the kernel writes back.
const PAGE: usize = 4096;

/// The undo log of one file since its last sync.
#[derive(Debug)]
pub(super) struct ContentLog {
    file: Arc<File>,
    steps: Vec<Step>,
    undo_bytes: u64,
}

/// The state of a file before a group of changes.
#[derive(Debug)]
struct Step {
    /// Whether sectors persist independently. Otherwise the step is atomic.
    by_sector: bool,
    size: u64,
    /// The old content by page number. A short page was the end of the file.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl ContentLog {
    pub(super) fn of(file: Arc<File>) -> Self {
        Self { file, steps: Vec::new(), undo_bytes: 0 }
    }

    /// The size of the undo data in bytes.
    pub(super) fn undo_bytes(&self) -> u64 {
        self.undo_bytes
    }

    /// Call before this range is written, or the file is extended.
    pub(super) fn before_write(&mut self, from: u64, to: u64) -> io::Result<()> {
        if !self.steps.last().is_some_and(|step| step.by_sector) {
            self.begin(true)?;
        }
        self.save(from, to)
    }

    /// Call before a truncation or a hole punch, which is atomic and ordered with all other changes
    /// because it changes metadata.
    pub(super) fn before_discard(&mut self, from: u64, to: u64) -> io::Result<()> {
        self.begin(false)?;
        self.save(from, to)
    }

    fn begin(&mut self, by_sector: bool) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        self.steps.push(Step { by_sector, size, pages: BTreeMap::new() });
        Ok(())
    }

    fn save(&mut self, from: u64, to: u64) -> io::Result<()> {
        let step = self.steps.last_mut().expect("a step was started");
        for page in from / PAGE as u64..to.div_ceil(PAGE as u64) {
            if let Entry::Vacant(free) = step.pages.entry(page) {
                let old = read_page(&self.file, page)?;
                self.undo_bytes += old.len() as u64;
                free.insert(old);
            }
        }
        Ok(())
    }

    /// Simulates a power failure during a random step: earlier steps persist, and later ones are
    /// undone. Returns the number of sectors that changed.
    pub(super) fn lose(self, random: &mut StdRng) -> io::Result<u64> {
        let Some(last) = self.steps.len().checked_sub(1) else { return Ok(0) };
        let failed = random.random_range(0..=last);
        let mut lost = 0;
        for step in self.steps[failed + 1..].iter().rev() {
            lost += step.undo(&self.file, step.size, |_| true)?;
        }
        let step = &self.steps[failed];
        if step.by_sector {
            lost += step.tear(&self.file, random)?;
        } else if random.random() {
            lost += step.undo(&self.file, step.size, |_| true)?;
        }
        Ok(lost)
    }
}

impl Step {
    /// Undoes a random subset of the step. Each page is lost, kept, or torn by sector.
    fn tear(&self, file: &File, random: &mut StdRng) -> io::Result<u64> {
        let size = self.random_size(file.metadata()?.len(), random);
        let share = random.random_range(0.0..=1.0);
        let mut torn = false;
        let mut is_lost = false;
        self.undo(file, size, |at| {
            if at.is_multiple_of(PAGE as u64) {
                torn = random.random();
                is_lost = random.random_bool(share);
            } else if torn {
                is_lost = random.random_bool(share);
            }
            is_lost
        })
    }

    /// The kernel may persist a growing file's size after any page.
    fn random_size(&self, now: u64, random: &mut StdRng) -> u64 {
        match random.random_range(0..3) {
            0 => self.size,
            1 => now,
            _ => {
                let page = PAGE as u64;
                (random.random_range(self.size / page..=now / page) * page).max(self.size)
            }
        }
    }

    /// Restores the sectors that `is_lost` selects, and those beyond the new `size`.
    fn undo(
        &self,
        file: &File,
        size: u64,
        mut is_lost: impl FnMut(u64) -> bool,
    ) -> io::Result<u64> {
        file.set_len(file.metadata()?.len().max(size))?;
        let mut lost = 0;
        for (page, old) in &self.pages {
            let start = page * PAGE as u64;
            let now = read_page(file, *page)?;
            let mut old = old.clone();
            // An extended file reads as zeros.
            old.resize(now.len(), 0);
            for (nth, (old, now)) in old.chunks(SECTOR).zip(now.chunks(SECTOR)).enumerate() {
                let at = start + (nth * SECTOR) as u64;
                if (is_lost(at) || size <= at) && old != now {
                    file.write_all_at(old, at)?;
                    lost += 1;
                }
            }
        }
        file.set_len(size)?;
        Ok(lost)
    }
}

/// Reads a page, which is short at the end of the file.
fn read_page(file: &File, page: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; PAGE];
    let filled = read_fully(file, page * PAGE as u64, &mut bytes)?;
    bytes.truncate(filled);
    Ok(bytes)
}

/// Fills `bytes` from the offset `at`, up to the end of the file. Returns the number read.
pub(super) fn read_fully(file: &File, at: u64, bytes: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < bytes.len() {
        match file.read_at(&mut bytes[filled..], at + filled as u64) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    /// The content of a synced file of eight pages of `a`, after `work` and a power failure.
    fn after_crash(seed: u64, work: impl FnOnce(&File, &mut ContentLog)) -> Vec<u8> {
        let file = Arc::new(tempfile::tempfile().expect("a file"));
        file.write_all_at(&[b'a'; 8 * PAGE], 0).expect("a write");
        let mut content = ContentLog::of(Arc::clone(&file));
        work(&file, &mut content);
        content.lose(&mut StdRng::seed_from_u64(seed)).expect("a power failure");
        let pages = (0..16).map(|page| read_page(&file, page).expect("a page"));
        pages.collect::<Vec<_>>().concat()
    }

    #[test]
    fn sectors_are_lost_in_any_order() {
        let mut seen = BTreeSet::new();
        for seed in 0..100 {
            let left = after_crash(seed, |file, content| {
                content.before_write(0, PAGE as u64).expect("undo data");
                file.write_all_at(&[b'b'; PAGE], 0).expect("a write");
            });
            let sectors = left[..PAGE].chunks(SECTOR);
            seen.insert(sectors.map(|sector| sector == [b'b'; SECTOR]).collect::<Vec<_>>());
            assert_eq!(left[PAGE..], [b'a'; 7 * PAGE]);
        }
        let occurs = |prefix: &[bool]| seen.iter().any(|sectors| sectors.starts_with(prefix));
        assert!(
            occurs(&[true; 8])
                && occurs(&[false; 8])
                && occurs(&[true, false])
                && occurs(&[false, true])
        );
    }

    #[test]
    fn an_extended_file_can_have_any_intermediate_size() {
        let sizes = (0..100).map(|seed| {
            let left = after_crash(seed, |file, content| {
                content.before_write(8 * PAGE as u64, 11 * PAGE as u64).expect("undo data");
                file.write_all_at(&[b'b'; 3 * PAGE], 8 * PAGE as u64).expect("a write");
            });
            left.len()
        });
        assert_eq!(sizes.collect::<BTreeSet<_>>(), [8, 9, 10, 11].map(|pages| pages * PAGE).into());
    }

    /// Eight pages of `a` are truncated to four and overwritten with `b`, then to one and
    /// overwritten with `c`. No write may survive without the truncation before it.
    #[test]
    fn truncation_is_atomic_and_ordered() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let left = after_crash(seed, |file, content| {
                for (byte, from, to) in [(b'b', 8, 4), (b'c', 4, 1)] {
                    let [from, to] = [from, to].map(|pages| pages * PAGE as u64);
                    content.before_discard(to, from).expect("undo data");
                    file.set_len(to).expect("a truncation");
                    content.before_write(0, to).expect("undo data");
                    let bytes = [byte; 4 * PAGE];
                    file.write_all_at(&bytes[..usize::try_from(to).expect("small")], 0)
                        .expect("a write");
                }
            });
            let has = |byte| left.contains(&byte);
            let pages = left.len() / PAGE;
            assert!(!has(b'b') || pages <= 4, "{pages}");
            assert!(!has(b'c') || pages == 1, "{pages}");
            seen.insert(pages);
        }
        assert_eq!(seen, [1, 4, 8].into());
    }
}
