//! A disk that loses an arbitrary part of its unsynced data on power failure: writes are torn and
//! reordered.
//!
//! ```text
//!  broker ─▶ page cache ─▶ FUSE ─▶ server ─▶ volume ─▶ backing files, in their current state
//!                                              ├─▶ content: file contents at their last sync
//!                                              └─▶ names: directory entries at their last sync
//! ```
//! Every operation is applied to the backing files immediately. On power failure, a seed selects
//! the changes to undo. Only losses that a real disk could cause are allowed:
//!
//! - Synced data survives exactly: a file's bytes and size (fsync and fdatasync), and a directory's
//!   entries and its own name.
//! - Each written 512-byte sector has either its new or its previous content, or zeros if it had
//!   none. A file that grew may have any intermediate size.
//! - Truncation and hole punching are atomic and ordered, because file metadata is journaled.
//! - A created, removed or renamed entry is lost unless its directory was synced, even if the file
//!   was. A directory loses only a suffix of its changes. A rename is atomic, also across
//!   directories and when it replaces a file.
//!
//! POSIX guarantees less: neither the order of directory changes nor the atomicity of a rename
//! across a crash. Software that replaces files by renaming, as RocksDB and RaftMQ do, must rely on
//! both, and every journaling file system provides them. ext4 and xfs guarantee more: a synced file
//! keeps its name, and changes are ordered across all directories. POSIX does not guarantee that,
//! and `fsync(2)` warns about it.

mod content;
mod names;
mod server;
mod volume;
#[cfg(test)]
mod volume_test;

use std::io::{BufRead, BufReader, Write, stdin, stdout};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use fuser::{Config, MountOption, Session};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::server::Server;
use self::volume::{FILES, Volume};
use crate::net::run;

/// The command of this program that serves such a disk.
pub const COMMAND: &str = "torn-disk";
/// How long the server may take for an answer.
const PATIENCE: Duration = Duration::from_secs(20);
/// What the server says and is told.
const MOUNTED: &str = "mounted";
const HANG: &str = "hang";
const HANGS: &str = "hangs";
const CUT: &str = "cut ";
const LOST: &str = "lost ";

/// Such a disk over a directory.
#[derive(Debug)]
pub struct Torn {
    below: PathBuf,
    at: PathBuf,
    /// None while it is not mounted.
    serving: Mutex<Option<Serving>>,
    lost: AtomicU64,
}

/// The server: a process of its own, so that whoever waits for a file can be ended before it.
#[derive(Debug)]
struct Serving {
    at: PathBuf,
    program: Child,
    control: BufReader<UnixStream>,
}

impl Torn {
    /// Shows what is below at `at`. All of that is durable.
    pub fn new(below: PathBuf, at: PathBuf) -> Result<Self> {
        std::fs::create_dir_all(&at)?;
        let torn = Self { below, at, serving: Mutex::default(), lost: AtomicU64::new(0) };
        torn.mount()?;
        Ok(torn)
    }

    /// What it holds now, to be read also while syncs hang.
    #[must_use]
    pub fn files(&self) -> PathBuf {
        self.below.join(FILES)
    }

    fn serving(&self) -> MutexGuard<'_, Option<Serving>> {
        self.serving.lock().expect("no holder panics")
    }

    /// The power is back.
    pub fn mount(&self) -> Result<()> {
        *self.serving() = Some(Serving::begin(&self.below, &self.at)?);
        Ok(())
    }

    /// Nobody may have files open.
    pub fn unmount(&self) {
        *self.serving() = None;
    }

    /// The process that serves it, while it is mounted.
    #[must_use]
    pub fn server(&self) -> Option<u32> {
        self.serving().as_ref().map(|serving| serving.program.id())
    }

    /// From now on no sync ends, until the power fails: a disk in memory is synced before anything
    /// can be lost.
    pub fn hang_syncs(&self) -> Result<()> {
        self.ask(HANG, HANGS).map(drop)
    }

    /// The power fails: from now on nothing is written or read.
    pub fn cut_power(&self, seed: u64) -> Result<()> {
        let lost = self.ask(&format!("{CUT}{seed}"), LOST)?.parse()?;
        self.lost.fetch_add(lost, Ordering::Relaxed);
        Ok(())
    }

    /// How many sectors and names were lost so far.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    fn ask(&self, what: &str, answer: &str) -> Result<String> {
        self.serving().as_mut().context("it is not mounted")?.ask(what, answer)
    }
}

impl Serving {
    fn begin(below: &Path, at: &Path) -> Result<Self> {
        let (control, theirs) = UnixStream::pair()?;
        control.set_read_timeout(Some(PATIENCE))?;
        let program = Command::new(std::env::current_exe()?)
            .arg(COMMAND)
            .args([below, at])
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(Stdio::from(OwnedFd::from(theirs)))
            .spawn()
            .context("this program, once more")?;
        let mut serving = Self { at: at.to_owned(), program, control: BufReader::new(control) };
        serving.answer(MOUNTED)?;
        Ok(serving)
    }

    fn ask(&mut self, what: &str, answer: &str) -> Result<String> {
        writeln!(self.control.get_ref(), "{what}")?;
        self.answer(answer)
    }

    fn answer(&mut self, wanted: &str) -> Result<String> {
        let mut said = String::new();
        self.control.read_line(&mut said).with_context(|| format!("waiting for {wanted:?}"))?;
        let rest = said.trim_end().strip_prefix(wanted);
        Ok(rest.with_context(|| format!("{wanted:?} was expected, and not {said:?}"))?.to_owned())
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        // At once, whoever still looks at it: without its server that gets errors. It may not have
        // been mounted, and the server may have ended by itself.
        let _ = run("umount", &format!("--lazy {}", self.at.display()));
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

/// Serves until nobody listens any more.
pub fn serve(below: &Path, at: &Path) -> Result<()> {
    // Each file that the kernel knows is open here.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let volume = Volume::open(below).with_context(|| below.display().to_string())?;
    let server = Server::new(volume);
    let mut config = Config::default();
    config.mount_options =
        vec![MountOption::FSName("torn".into()), MountOption::DefaultPermissions];
    let _session = Session::new(server.clone(), at, &config).context("mount")?.spawn()?;
    writeln!(stdout(), "{MOUNTED}")?;
    for asked in stdin().lines() {
        let asked = asked?;
        match asked.strip_prefix(CUT) {
            Some(seed) => writeln!(stdout(), "{LOST}{}", server.cut_power(seed.parse()?)?)?,
            None => {
                server.hang_syncs();
                writeln!(stdout(), "{HANGS}")?;
            }
        }
    }
    Ok(())
}
