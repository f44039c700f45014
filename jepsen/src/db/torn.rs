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
use std::time::Duration;

use anyhow::{Context, Result};
use fuser::{Config, MountOption, Session};
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::server::Server;
use self::volume::{FILES, Volume};
use crate::net::run;

/// The `jepsen` subcommand that runs the FUSE server.
pub const COMMAND: &str = "torn-disk";
/// Timeout for a response from the server.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The lines of the control protocol.
const MOUNTED: &str = "mounted";
const HANG: &str = "hang";
const HANGS: &str = "hangs";
const CUT: &str = "cut ";
const LOST: &str = "lost ";

/// A disk with torn writes, backed by a directory.
#[derive(Debug)]
pub struct Torn {
    below: PathBuf,
    at: PathBuf,
    /// None while it is not mounted.
    process: Mutex<Option<ServerProcess>>,
    lost: AtomicU64,
}

/// The FUSE server. It is a separate process, so that a process blocked on a file can be killed
/// before it.
#[derive(Debug)]
struct ServerProcess {
    at: PathBuf,
    child: Child,
    control: BufReader<UnixStream>,
}

impl Torn {
    /// Mounts the backing directory `below` at `at`. Its existing content counts as durable.
    pub fn new(below: PathBuf, at: PathBuf) -> Result<Self> {
        std::fs::create_dir_all(&at)?;
        let torn = Self { below, at, process: Mutex::default(), lost: AtomicU64::new(0) };
        torn.mount()?;
        Ok(torn)
    }

    /// The backing files, which stay readable while syncs hang.
    #[must_use]
    pub fn files(&self) -> PathBuf {
        self.below.join(FILES)
    }

    fn process(&self) -> MutexGuard<'_, Option<ServerProcess>> {
        self.process.lock()
    }

    /// Mounts the disk, as when power returns.
    pub fn mount(&self) -> Result<()> {
        *self.process() = Some(ServerProcess::spawn(&self.below, &self.at)?);
        Ok(())
    }

    /// No file may be open.
    pub fn unmount(&self) {
        *self.process() = None;
    }

    /// The server's process id, while the disk is mounted.
    #[must_use]
    pub fn server(&self) -> Option<u32> {
        self.process().as_ref().map(|process| process.child.id())
    }

    /// Blocks all syncs until the power fails. Otherwise a disk in memory syncs too fast to lose
    /// anything.
    pub fn hang_syncs(&self) -> Result<()> {
        self.request(HANG, HANGS).map(drop)
    }

    /// Simulates a power failure: all further I/O fails.
    pub fn cut_power(&self, seed: u64) -> Result<()> {
        let lost = self.request(&format!("{CUT}{seed}"), LOST)?.parse()?;
        self.lost.fetch_add(lost, Ordering::Relaxed);
        Ok(())
    }

    /// The number of sectors and directory entries lost so far.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    fn request(&self, command: &str, expected: &str) -> Result<String> {
        self.process().as_mut().context("the disk is not mounted")?.request(command, expected)
    }
}

impl ServerProcess {
    fn spawn(below: &Path, at: &Path) -> Result<Self> {
        let (control, child_end) = UnixStream::pair()?;
        control.set_read_timeout(Some(TIMEOUT))?;
        let child = Command::new(std::env::current_exe()?)
            .arg(COMMAND)
            .args([below, at])
            .stdin(OwnedFd::from(child_end.try_clone()?))
            .stdout(Stdio::from(OwnedFd::from(child_end)))
            .spawn()
            .context("failed to start the FUSE server")?;
        let mut process = Self { at: at.to_owned(), child, control: BufReader::new(control) };
        process.read_response(MOUNTED)?;
        Ok(process)
    }

    fn request(&mut self, command: &str, expected: &str) -> Result<String> {
        writeln!(self.control.get_ref(), "{command}")?;
        self.read_response(expected)
    }

    fn read_response(&mut self, expected: &str) -> Result<String> {
        let mut line = String::new();
        self.control.read_line(&mut line).with_context(|| format!("waiting for {expected:?}"))?;
        let rest = line.trim_end().strip_prefix(expected);
        Ok(rest.with_context(|| format!("expected {expected:?}, got {line:?}"))?.to_owned())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Lazily: remaining users get errors once the server is gone. Errors are ignored, as the
        // disk may not be mounted and the server may have exited.
        let _ = run("umount", &format!("--lazy {}", self.at.display()));
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs the FUSE server until its standard input is closed.
pub fn serve(below: &Path, at: &Path) -> Result<()> {
    // The server keeps a descriptor for every inode that the kernel has looked up.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let volume = Volume::open(below).with_context(|| below.display().to_string())?;
    let server = Server::new(volume);
    let mut config = Config::default();
    config.mount_options =
        vec![MountOption::FSName("torn".into()), MountOption::DefaultPermissions];
    let _session = Session::new(server.clone(), at, &config).context("mount")?.spawn()?;
    writeln!(stdout(), "{MOUNTED}")?;
    for command in stdin().lines() {
        let command = command?;
        match command.strip_prefix(CUT) {
            Some(seed) => writeln!(stdout(), "{LOST}{}", server.cut_power(seed.parse()?)?)?,
            None => {
                server.hang_syncs();
                writeln!(stdout(), "{HANGS}")?;
            }
        }
    }
    Ok(())
}
