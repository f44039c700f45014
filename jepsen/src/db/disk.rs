//! A node's disk: a directory, or a dedicated file system in an image.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::boot::Boot;
use super::torn::Torn;
use crate::net::run;

/// The granularity at which lost bytes are counted.
const BLOCK: usize = 4096;
/// `FS_IOC_SHUTDOWN` without flushing the journal: unsynced data is lost, as in a power failure.
/// Perl is on every Debian and Ubuntu, and saves us an unsafe ioctl.
const SHUTDOWN: &str = r#"open(my $f, "<", $ARGV[0]) or die "open: $!";
    my $how = pack("L", 2); ioctl($f, 0x8004587d, $how) or die "shutdown: $!";"#;

/// A node's data disk.
#[derive(Debug)]
pub struct Disk {
    /// The directory or mount point.
    pub path: PathBuf,
    /// The image file of a dedicated file system.
    image: Option<PathBuf>,
    /// The FUSE layer that tears writes, if there is one.
    torn: Option<Torn>,
    /// The boot id of the disk's machine.
    pub boot: Boot,
}

/// A snapshot of a disk's files: a hash and a length per block.
#[derive(Debug, Clone, Default)]
pub struct Sample(BTreeMap<PathBuf, Vec<(u64, usize)>>);

impl Disk {
    /// A plain directory.
    pub fn directory(path: PathBuf) -> Result<Self> {
        fs::create_dir_all(&path).with_context(|| path.display().to_string())?;
        let boot = Boot::new(path.with_extension("boot"))?;
        Ok(Self { path, image: None, torn: None, boot })
    }

    /// An ext4 file system of `mib` MiB in an image below `parent`, mounted.
    pub fn image(parent: &Path, name: &str, mib: u64) -> Result<Self> {
        let image = parent.join(format!("{name}.img"));
        let file = fs::File::create(&image).with_context(|| image.display().to_string())?;
        file.set_len(mib << 20)?;
        let options = "-q -F -m 0 -E lazy_itable_init=1,lazy_journal_init=1,nodiscard";
        run("mkfs.ext4", &format!("{options} {}", image.display()))?;
        let path = parent.join(name);
        fs::create_dir_all(&path)?;
        let boot = Boot::new(path.with_extension("boot"))?;
        let disk = Self { path, image: Some(image), torn: None, boot };
        disk.mount()?;
        Ok(disk)
    }

    /// Adds a layer that can lose any subset of the unsynced writes.
    pub fn with_torn_writes(mut self) -> Result<Self> {
        self.torn = Some(Torn::new(self.path.join("below"), self.path.join("torn"))?);
        Ok(self)
    }

    /// Whether it is a dedicated file system, which can lose power, be filled and be frozen.
    #[must_use]
    pub fn is_own(&self) -> bool {
        self.image.is_some()
    }

    /// The node's data directory. It is not the root of the file system, which holds `lost+found`.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        match self.torn {
            Some(_) => self.path.join("torn/data"),
            None => self.path.join("data"),
        }
    }

    fn mount(&self) -> Result<()> {
        let image = self.image.as_ref().context("a plain directory cannot be mounted")?;
        run("mount", &format!("-o loop {} {}", image.display(), self.path.display()))
    }

    /// Simulates a power failure: all further I/O fails, and unsynced data is lost.
    pub fn cut_power(&self) -> Result<()> {
        ensure!(self.is_own(), "a power failure needs a dedicated file system");
        let output =
            crate::net::command("perl").arg("-e").arg(SHUTDOWN).arg(&self.path).output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "failed to shut down {}: {stderr}", self.path.display());
        Ok(())
    }

    /// Remounts the disk and changes the boot id. No file may be open.
    pub fn restore_power(&self) -> Result<()> {
        self.torn.iter().for_each(Torn::unmount);
        if self.is_own() {
            run("umount", &self.path.display().to_string())?;
            self.mount()?;
        }
        self.boot.again()?;
        self.torn.iter().try_for_each(Torn::mount)
    }

    /// The layer that tears writes.
    pub fn torn(&self) -> Result<&Torn> {
        self.torn.as_ref().context("this disk does not tear writes")
    }

    /// Fills it to the last block.
    pub fn fill(&self) -> Result<()> {
        self.fill_to(100)
    }

    /// Fills it until this percentage is used.
    pub(crate) fn fill_to(&self, percent: u64) -> Result<()> {
        ensure!(self.is_own(), "only a dedicated file system can be filled");
        let filler = self.filler();
        let free = rustix::fs::statvfs(&self.path)?;
        let bytes = free.f_bavail * free.f_frsize;
        let file = fs::File::create(&filler)?;
        let mode = rustix::fs::FallocateFlags::empty();
        // Rounding leaves some space, so allocate ever smaller pieces.
        let mut at = 0;
        let mut piece = bytes;
        while 4096 <= piece {
            match rustix::fs::fallocate(&file, mode, at, piece) {
                Ok(()) => at += piece,
                Err(_) => piece /= 2,
            }
        }
        let keep_free = free.f_blocks * free.f_frsize * (100 - percent) / 100;
        if keep_free > 0 {
            file.set_len(at.saturating_sub(keep_free))?;
        }
        Ok(())
    }

    /// Frees the filled space durably: a power failure would undo an unsynced unlink.
    pub fn empty(&self) -> Result<()> {
        let filler = self.filler();
        if filler.exists() {
            fs::remove_file(&filler)?;
            fs::File::open(&self.path)?.sync_all()?;
        }
        Ok(())
    }

    fn filler(&self) -> PathBuf {
        self.path.join("filler")
    }

    /// Deletes the node's data.
    pub fn wipe(&self) -> Result<()> {
        let data = self.data();
        match fs::remove_dir_all(&data) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            done => done.with_context(|| data.display().to_string())?,
        }
        // A wipe stands for a new disk, so a power failure must not undo it.
        let parent = data.parent().context("the data directory has no parent")?;
        Ok(fs::File::open(parent)?.sync_all()?)
    }

    /// Blocks all writes until [`Disk::thaw`].
    pub fn freeze(&self) -> Result<()> {
        ensure!(self.is_own(), "only a dedicated file system can be frozen");
        run("fsfreeze", &format!("-f {}", self.path.display()))
    }

    pub fn thaw(&self) -> Result<()> {
        run("fsfreeze", &format!("-u {}", self.path.display()))
    }

    /// Hashes the current file contents, synced or not. Writers must be stopped.
    pub fn sample(&self) -> Result<Sample> {
        // Read the backing files: a directory whose sync hangs cannot be listed through FUSE.
        let data = match &self.torn {
            Some(torn) => torn.files().join("data"),
            None => self.data(),
        };
        let mut sample = Sample::default();
        collect(&data, &mut sample.0)?;
        Ok(sample)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.torn = None;
        if self.is_own() {
            // Errors are ignored: it may not be frozen or mounted. Lazily, as it may still be in
            // use.
            let _ = self.thaw();
            let _ = run("umount", &format!("--lazy {}", self.path.display()));
        }
    }
}

fn collect(path: &Path, into: &mut BTreeMap<PathBuf, Vec<(u64, usize)>>) -> Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            collect(&entry?.path(), into)?;
        }
        return Ok(());
    }
    // Skips sockets, and files deleted since the listing.
    let Ok(bytes) = fs::read(path) else { return Ok(()) };
    let blocks = bytes.chunks(BLOCK).map(|block| {
        let mut hasher = DefaultHasher::new();
        hasher.write(block);
        (hasher.finish(), block.len())
    });
    into.insert(path.to_owned(), blocks.collect());
    Ok(())
}

impl Sample {
    /// The total size of the blocks that differ in `after`, or are missing from it.
    #[must_use]
    pub fn lost(&self, after: &Self) -> u64 {
        let none = Vec::new();
        let mut lost = 0;
        for (path, blocks) in &self.0 {
            let now = after.0.get(path).unwrap_or(&none);
            for (nth, block) in blocks.iter().enumerate() {
                if now.get(nth).is_none_or(|now| now != block) {
                    lost += block.1 as u64;
                }
            }
        }
        lost
    }
}
