//! The previous content of a file, kept to undo its unsynced changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rand::RngExt;
use rand::rngs::StdRng;

/// What a disk writes as one: it is there afterwards, or it is not.
const SECTOR: usize = 512;
/// What the system hands to a disk as one.
const PAGE: usize = 4096;

/// The way back to what was synced last.
#[derive(Debug)]
pub(super) struct Content {
    file: Arc<File>,
    steps: Vec<Step>,
    kept: u64,
}

/// Changes of a file, and what it was before them.
#[derive(Debug)]
struct Step {
    /// Whether each sector reaches the disk by itself; else all of the step does, or nothing.
    by_sector: bool,
    size: u64,
    /// By their numbers; a page that is short ended the file.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Content {
    pub(super) fn of(file: Arc<File>) -> Self {
        Self { file, steps: Vec::new(), kept: 0 }
    }

    /// Bytes that it takes to know the way.
    pub(super) fn kept(&self) -> u64 {
        self.kept
    }

    /// These bytes are about to be written, or the file to be longer.
    pub(super) fn before_write(&mut self, from: u64, to: u64) -> io::Result<()> {
        if !self.steps.last().is_some_and(|step| step.by_sector) {
            self.begin(true)?;
        }
        self.keep(from, to)
    }

    /// These bytes are about to be cut off or out. That changes what belongs to the file, and not
    /// what is in it, so it happens as a whole, after everything before it and before everything
    /// behind it.
    pub(super) fn before_cut(&mut self, from: u64, to: u64) -> io::Result<()> {
        self.begin(false)?;
        self.keep(from, to)
    }

    fn begin(&mut self, by_sector: bool) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        self.steps.push(Step { by_sector, size, pages: BTreeMap::new() });
        Ok(())
    }

    fn keep(&mut self, from: u64, to: u64) -> io::Result<()> {
        let step = self.steps.last_mut().expect("one has begun");
        for page in from / PAGE as u64..to.div_ceil(PAGE as u64) {
            if let Entry::Vacant(free) = step.pages.entry(page) {
                let old = read_page(&self.file, page)?;
                self.kept += old.len() as u64;
                free.insert(old);
            }
        }
        Ok(())
    }

    /// The power fails in the middle of one of the steps: those before it are whole, and those
    /// behind it never happened. Returns how many sectors are not any more what they were.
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
    /// Any of its sectors are lost, in pages that are lost or kept as a whole, or torn.
    fn tear(&self, file: &File, random: &mut StdRng) -> io::Result<u64> {
        let size = self.some_size(file.metadata()?.len(), random);
        let share = random.random_range(0.0..=1.0);
        let (mut torn, mut goes) = (false, false);
        self.undo(file, size, |at| {
            if at.is_multiple_of(PAGE as u64) {
                torn = random.random();
                goes = random.random_bool(share);
            } else if torn {
                goes = random.random_bool(share);
            }
            goes
        })
    }

    /// A file gets longer when the system says so, which may be after each page.
    fn some_size(&self, now: u64, random: &mut StdRng) -> u64 {
        match random.random_range(0..3) {
            0 => self.size,
            1 => now,
            _ => {
                let page = PAGE as u64;
                (random.random_range(self.size / page..=now / page) * page).max(self.size)
            }
        }
    }

    /// Puts sectors back for which `goes` says so, and those behind the new `size`.
    fn undo(&self, file: &File, size: u64, mut goes: impl FnMut(u64) -> bool) -> io::Result<u64> {
        file.set_len(file.metadata()?.len().max(size))?;
        let mut lost = 0;
        for (page, old) in &self.pages {
            let start = page * PAGE as u64;
            let now = read_page(file, *page)?;
            let mut old = old.clone();
            // What a file gets by being longer is zeros.
            old.resize(now.len(), 0);
            for (nth, (old, now)) in old.chunks(SECTOR).zip(now.chunks(SECTOR)).enumerate() {
                let at = start + (nth * SECTOR) as u64;
                if (goes(at) || size <= at) && old != now {
                    file.write_all_at(old, at)?;
                    lost += 1;
                }
            }
        }
        file.set_len(size)?;
        Ok(lost)
    }
}

/// As much of a page as the file has.
fn read_page(file: &File, page: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; PAGE];
    let mut filled = 0;
    while filled < PAGE {
        match file.read_at(&mut bytes[filled..], page * PAGE as u64 + filled as u64) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    /// What is left of a file of eight pages of `a`, all synced, after some work and a loss.
    fn after(seed: u64, work: impl FnOnce(&File, &mut Content)) -> Vec<u8> {
        let file = Arc::new(tempfile::tempfile().expect("a file"));
        file.write_all_at(&[b'a'; 8 * PAGE], 0).expect("a write");
        let mut content = Content::of(Arc::clone(&file));
        work(&file, &mut content);
        content.lose(&mut StdRng::seed_from_u64(seed)).expect("a loss");
        let pages = (0..16).map(|page| read_page(&file, page).expect("a page"));
        pages.collect::<Vec<_>>().concat()
    }

    #[test]
    fn sectors_are_lost_in_any_order() {
        let mut seen = BTreeSet::new();
        for seed in 0..100 {
            let left = after(seed, |file, content| {
                content.before_write(0, PAGE as u64).expect("what was there");
                file.write_all_at(&[b'b'; PAGE], 0).expect("a write");
            });
            let sectors = left[..PAGE].chunks(SECTOR);
            seen.insert(sectors.map(|sector| sector == [b'b'; SECTOR]).collect::<Vec<_>>());
            assert_eq!(left[PAGE..], [b'a'; 7 * PAGE]);
        }
        let is = |what: &[bool]| seen.iter().any(|sectors| sectors.starts_with(what));
        assert!(is(&[true; 8]) && is(&[false; 8]) && is(&[true, false]) && is(&[false, true]));
    }

    #[test]
    fn a_file_that_grew_has_any_size_that_it_may_have_had() {
        let sizes = (0..100).map(|seed| {
            let left = after(seed, |file, content| {
                content.before_write(8 * PAGE as u64, 11 * PAGE as u64).expect("nothing was there");
                file.write_all_at(&[b'b'; 3 * PAGE], 8 * PAGE as u64).expect("a write");
            });
            left.len()
        });
        assert_eq!(sizes.collect::<BTreeSet<_>>(), [8, 9, 10, 11].map(|pages| pages * PAGE).into());
    }

    /// From eight pages of `a` over four of `b` to one of `c`: no `b` is beside the end of the `a`,
    /// and no `c` beside anything.
    #[test]
    fn a_file_is_cut_as_a_whole_or_not_at_all() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let left = after(seed, |file, content| {
                for (byte, from, to) in [(b'b', 8, 4), (b'c', 4, 1)] {
                    let [from, to] = [from, to].map(|pages| pages * PAGE as u64);
                    content.before_cut(to, from).expect("what was there");
                    file.set_len(to).expect("a cut");
                    content.before_write(0, to).expect("what was there");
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
