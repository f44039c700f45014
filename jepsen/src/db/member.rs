//! One process of the cluster, a broker or a NameServer, and its machine.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::{Mutex, MutexGuard};

use super::arguments::METRICS_PORT;
use super::disk::Disk;
use super::http;
use super::process::Process;
use super::status::{self, Status};

/// An exit still counts as expected for this long after [`Member::let_end`] is reset.
const EXIT_GRACE: Duration = Duration::from_secs(3);

/// A server that keeps its address and its disk across restarts.
#[derive(Debug)]
pub struct Member {
    /// Its name in the history: `n1`, `ns1`.
    pub name: String,
    pub address: Ipv4Addr,
    /// Where clients connect.
    pub client: SocketAddr,
    pub disk: Option<Disk>,
    /// The node id; 0 for a NameServer. It changes when the node loses its disk.
    id: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    process: Process,
    /// Whether the process should be running.
    should_run: bool,
    /// Whether the harness has stopped it, and not started it since.
    stopped: bool,
    started: Instant,
    /// Whether an exit is the documented response to the current fault.
    exit_expected: bool,
    /// When `exit_expected` was last reset.
    expected_until: Option<Instant>,
    /// An exit that the harness did not request, until [`Member::ended`] takes it.
    exit: Option<(String, Duration, bool)>,
}

impl Member {
    pub(super) fn new(
        (name, id): (String, u64),
        client: SocketAddr,
        disk: Option<Disk>,
        program: &Path,
        arguments: Vec<OsString>,
        log: PathBuf,
    ) -> Self {
        let std::net::IpAddr::V4(address) = client.ip() else { unreachable!("an IPv4 network") };
        let process = Process::new(name.clone(), program.to_owned(), arguments, log);
        let state = Mutex::new(State {
            process,
            should_run: false,
            stopped: true,
            started: Instant::now(),
            exit_expected: false,
            expected_until: None,
            exit: None,
        });
        Self { name, address, client, disk, id: AtomicU64::new(id), state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The node id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id.load(Ordering::SeqCst)
    }

    pub(super) fn set_id(&self, id: u64) {
        self.id.store(id, Ordering::SeqCst);
    }

    /// Sets the node id, and the arguments of the next start.
    pub fn become_another(&self, id: u64, arguments: Vec<OsString>) {
        self.set_id(id);
        self.state().process.set_arguments(arguments);
    }

    /// Replaces the extra arguments, from the next start on.
    pub fn set_extra(&self, extra: Vec<OsString>) {
        self.state().process.set_extra(extra);
    }

    /// Whether it is configured with this binary.
    pub fn runs(&self, program: &Path) -> bool {
        self.state().process.program() == program
    }

    /// Replaces the binary, from the next start on.
    pub fn set_program(&self, program: PathBuf) {
        self.state().process.set_program(program);
    }

    /// Sets whether the process is expected to exit on its own.
    pub fn let_end(&self, expected: bool) {
        let mut state = self.state();
        if state.exit_expected && !expected {
            state.expected_until = Some(Instant::now());
        }
        state.exit_expected = expected;
    }

    /// Marks it as stopped until the next start, without a signal: it exits on its own.
    pub fn retire(&self) {
        self.state().stop();
    }

    /// The address of its HTTP endpoints.
    #[must_use]
    pub fn metrics(&self) -> SocketAddr {
        (self.address, METRICS_PORT).into()
    }

    /// Sets the command prefix, from the next start on.
    pub fn set_prefix(&self, prefix: Vec<String>) {
        self.state().process.set_prefix(prefix);
    }

    /// Starts the process unless it is running.
    pub fn start(&self) {
        self.state().start();
    }

    /// Restarts the process after it exited on its own, unless it has been stopped since.
    pub fn start_again(&self) {
        let mut state = self.state();
        if !state.stopped {
            state.start();
        }
    }

    /// Sends SIGKILL and waits for the exit. The lock is not held while waiting: a process on a
    /// frozen disk exits only after the disk is thawed.
    pub fn kill(&self) {
        let killed = {
            let mut state = self.state();
            state.record_exit();
            state.stop();
            state.process.begin_to_kill()
        };
        killed.wait();
    }

    /// SIGSTOP. Its sockets stay open.
    pub fn pause(&self) -> Result<()> {
        let mut state = self.state();
        ensure!(state.process.is_running(), "{} is not running", self.name);
        state.process.pause();
        Ok(())
    }

    /// SIGCONT.
    pub fn resume(&self) {
        let mut state = self.state();
        if state.process.is_running() {
            state.process.resume();
        }
    }

    /// SIGTERM. Poll [`Member::is_running`] for the exit.
    pub fn terminate(&self) {
        let mut state = self.state();
        state.record_exit();
        state.stop();
        if state.process.is_running() {
            state.process.terminate();
        }
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state().process.is_running()
    }

    /// The time since the last start.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.state().started.elapsed()
    }

    /// Whether it is running, should be, and is not paused.
    #[must_use]
    pub fn is_active(&self) -> bool {
        let mut state = self.state();
        state.should_run && state.process.is_active()
    }

    /// Takes the last unrequested exit: its status, the uptime, and whether it was expected.
    #[must_use]
    pub fn ended(&self) -> Option<(String, Duration, bool)> {
        let mut state = self.state();
        state.record_exit();
        state.exit.take()
    }

    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.state().process.pid()
    }

    /// A broker's `/status`. Blocks for a few seconds at most.
    pub fn status(&self) -> Result<Status> {
        ensure!(self.is_active(), "{} is not active", self.name);
        Status::of(self.metrics())
    }

    /// The condition that a starting broker is waiting for. Blocks for a few seconds at most.
    #[must_use]
    pub fn starting(&self) -> Option<String> {
        if self.is_active() { status::starting(self.metrics()) } else { None }
    }

    /// Whether `/ready` succeeds.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.is_active() && http::get(self.metrics(), "/ready").is_ok()
    }

    /// The log lines that report a panic.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        self.state().process.panics()
    }

    /// The number of log lines that contain `text`, across restarts.
    #[must_use]
    pub fn says(&self, text: &str) -> u64 {
        let log = self.state().process.log();
        log.lines().filter(|line| line.contains(text)).count() as u64
    }

    /// Whether it has logged `text` since it last logged `marker`.
    #[must_use]
    pub fn has_said_since(&self, text: &str, marker: &str) -> bool {
        is_after(&self.state().process.log(), text, marker)
    }

    /// The number of segment rollovers of a broker's log, including deleted segments. Derived from
    /// the file names, which are start offsets.
    #[must_use]
    pub fn rolls(&self) -> u64 {
        let Ok(disk) = self.disk() else { return 0 };
        let Ok(files) = std::fs::read_dir(disk.data().join("raft/log")) else { return 0 };
        let start_offset = |name: OsString| name.to_str()?.strip_suffix(".seg")?.parse().ok();
        let mut starts: Vec<u64> =
            files.flatten().filter_map(|file| start_offset(file.file_name())).collect();
        starts.sort_unstable();
        // Neighbours may have a gap between them, but the size of each file is the segment size.
        let newest =
            starts.last().map(|start| disk.data().join(format!("raft/log/{start:020}.seg")));
        let size = newest.and_then(|path| path.metadata().ok()).map(|file| file.len());
        size.zip(starts.last()).and_then(|(size, last)| last.checked_div(size)).unwrap_or(0)
    }

    /// Its disk; only brokers have one.
    pub fn disk(&self) -> Result<&Disk> {
        self.disk.as_ref().with_context(|| format!("{} has no disk", self.name))
    }
}

impl State {
    fn start(&mut self) {
        self.should_run = true;
        self.stopped = false;
        if !self.process.is_running() {
            self.process.start();
            self.started = Instant::now();
        }
    }

    fn stop(&mut self) {
        self.should_run = false;
        self.stopped = true;
    }

    /// Records an exit that the harness did not request.
    fn record_exit(&mut self) {
        if self.should_run
            && let Ok(Some(status)) = self.process.exit_now()
        {
            let in_grace = self.expected_until.is_some_and(|until| until.elapsed() < EXIT_GRACE);
            let exit_expected = self.exit_expected || in_grace;
            self.exit = Some((status.to_string(), self.started.elapsed(), exit_expected));
            self.should_run = false;
        }
    }
}

/// Whether the last line with `text` comes after the last one with `marker`.
fn is_after(log: &str, text: &str, marker: &str) -> bool {
    let last = log.lines().rev().find(|line| line.contains(text) || line.contains(marker));
    last.is_some_and(|line| line.contains(text))
}

#[cfg(test)]
mod tests {
    use super::is_after;

    #[test]
    fn is_after_compares_the_last_occurrences() {
        let log = "serving\nstarting over\nserving\nfollower\n";
        assert!(!is_after(log, "starting over", "serving"));
        let log = format!("{log}starting over\nError: full\n");
        assert!(is_after(&log, "starting over", "serving"));
        assert!(!is_after("", "starting over", "serving"));
    }
}
