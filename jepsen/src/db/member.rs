//! One process of the cluster, a broker or a NameServer, and its machine.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::disk::Disk;
use super::http;
use super::process::Process;
use super::status::{self, Status};

/// The ports of a machine of one's own.
pub(super) const METRICS: u16 = 5557;

/// Who was let to end by itself may take so long to do it.
const ENDS_WITHIN: Duration = Duration::from_secs(3);

/// A process that comes and goes; its address and its disk stay.
#[derive(Debug)]
pub struct Member {
    /// As the history names it: `n1`, `ns1`.
    pub name: String,
    pub address: Ipv4Addr,
    /// Where clients connect.
    pub client: SocketAddr,
    pub disk: Option<Disk>,
    /// Its id in the broker group; 0 for a NameServer. Another one once it lost its disk.
    id: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    process: Process,
    /// Whether it is meant to run.
    wanted: bool,
    /// Whether somebody stopped it, and has not started it since.
    stopped: bool,
    started: Instant,
    /// An end by itself is what its documentation says of what was done to it.
    may_end: bool,
    /// When that was last no longer so.
    let_end: Option<Instant>,
    /// How it ended although it was meant to run, how long it had run, and whether that was to be
    /// expected then, until somebody asks.
    ended: Option<(String, Duration, bool)>,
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
        let std::net::IpAddr::V4(address) = client.ip() else { unreachable!("of our network") };
        let process = Process::new(name.clone(), program.to_owned(), arguments, log);
        let state = Mutex::new(State {
            process,
            wanted: false,
            stopped: true,
            started: Instant::now(),
            may_end: false,
            let_end: None,
            ended: None,
        });
        Self { name, address, client, disk, id: AtomicU64::new(id), state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }

    /// Its id in the broker group.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id.load(Ordering::SeqCst)
    }

    pub(super) fn set_id(&self, id: u64) {
        self.id.store(id, Ordering::SeqCst);
    }

    /// Who it is from the next start on.
    pub fn become_another(&self, id: u64, arguments: Vec<OsString>) {
        self.set_id(id);
        self.state().process.set_arguments(arguments);
    }

    /// Arguments that are added to its own from the next start on, instead of those of before.
    pub fn set_extra(&self, extra: Vec<OsString>) {
        self.state().process.set_extra(extra);
    }

    /// Whether it is a process of this program.
    pub fn runs(&self, program: &Path) -> bool {
        self.state().process.program() == program
    }

    /// Another program, from the next start on.
    pub fn set_program(&self, program: PathBuf) {
        self.state().process.set_program(program);
    }

    /// Whether an end by itself is now what is to be expected of it.
    pub fn let_end(&self, may: bool) {
        let mut state = self.state();
        if state.may_end && !may {
            state.let_end = Some(Instant::now());
        }
        state.may_end = may;
    }

    /// It is not to run any more, and ends by itself; until it is started.
    pub fn retire(&self) {
        self.state().stop();
    }

    /// Where it answers HTTP.
    #[must_use]
    pub fn metrics(&self) -> SocketAddr {
        (self.address, METRICS).into()
    }

    /// What is put before the program from the next start on.
    pub fn set_prefix(&self, prefix: Vec<String>) {
        self.state().process.set_prefix(prefix);
    }

    /// Starts it, unless it runs.
    pub fn start(&self) {
        self.state().start();
    }

    /// Starts it after an end of its own, unless somebody has stopped it meanwhile.
    pub fn start_again(&self) {
        let mut state = self.state();
        if !state.stopped {
            state.start();
        }
    }

    /// SIGKILL, by its process id, and waits for the end. Others can look at it meanwhile: while
    /// its disk stands still, it does not end before somebody has that go on.
    pub fn kill(&self) {
        let ending = {
            let mut state = self.state();
            state.notice();
            state.stop();
            state.process.begin_to_kill()
        };
        ending.wait();
    }

    /// SIGSTOP; it lives and holds its sockets, and does nothing.
    pub fn pause(&self) -> Result<()> {
        let mut state = self.state();
        ensure!(state.process.is_running(), "{} does not run", self.name);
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

    /// SIGTERM; [`Member::is_running`] tells when it has ended.
    pub fn terminate(&self) {
        let mut state = self.state();
        state.notice();
        state.stop();
        if state.process.is_running() {
            state.process.terminate();
        }
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state().process.is_running()
    }

    /// How long ago it was started.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.state().started.elapsed()
    }

    /// Runs, is meant to, and is not paused.
    #[must_use]
    pub fn is_active(&self) -> bool {
        let mut state = self.state();
        state.wanted && state.process.is_running() && !state.process.is_paused()
    }

    /// How it ended by itself since the last time that somebody asked, how long it had run, and
    /// whether it was let to.
    #[must_use]
    pub fn ended(&self) -> Option<(String, Duration, bool)> {
        let mut state = self.state();
        state.notice();
        state.ended.take()
    }

    /// The process id.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.state().process.pid()
    }

    /// What a broker says of itself. Blocks for a few seconds at most.
    pub fn status(&self) -> Result<Status> {
        ensure!(self.is_active(), "{} is not active", self.name);
        Status::of(self.metrics())
    }

    /// What it waits for before it takes part, if it says so. Blocks for a few seconds at most.
    #[must_use]
    pub fn starting(&self) -> Option<String> {
        if self.is_active() { status::starting(self.metrics()) } else { None }
    }

    /// Whether it says that it serves.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.is_active() && http::get(self.metrics(), "/ready").is_ok()
    }

    /// Lines of its log that tell of a panic.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        self.state().process.panics()
    }

    /// How many lines of its log hold this, over all its starts.
    #[must_use]
    pub fn says(&self, what: &str) -> u64 {
        let log = self.state().process.log();
        log.lines().filter(|line| line.contains(what)).count() as u64
    }

    /// Whether it has said `what` since it last said `than`.
    #[must_use]
    pub fn has_said_since(&self, what: &str, than: &str) -> bool {
        is_after(&self.state().process.log(), what, than)
    }

    /// How often a broker's log went on in a new file, those included that are gone: files are named
    /// by where they begin.
    #[must_use]
    pub fn rolls(&self) -> u64 {
        let Ok(disk) = self.disk() else { return 0 };
        let Ok(files) = std::fs::read_dir(disk.data().join("raft/log")) else { return 0 };
        let begin = |name: OsString| name.to_str()?.strip_suffix(".seg")?.parse().ok();
        let mut begins: Vec<u64> =
            files.flatten().filter_map(|file| begin(file.file_name())).collect();
        begins.sort_unstable();
        let size = begins.windows(2).map(|two| two[1] - two[0]).min();
        size.zip(begins.last()).map_or(0, |(size, last)| last / size)
    }

    /// Its disk; only brokers have one.
    pub fn disk(&self) -> Result<&Disk> {
        self.disk.as_ref().with_context(|| format!("{} has no disk", self.name))
    }
}

impl State {
    fn start(&mut self) {
        (self.wanted, self.stopped) = (true, false);
        if !self.process.is_running() {
            self.process.start();
            self.started = Instant::now();
        }
    }

    fn stop(&mut self) {
        (self.wanted, self.stopped) = (false, true);
    }

    /// Takes note of an end that nobody asked for.
    fn notice(&mut self) {
        if self.wanted
            && let Ok(Some(status)) = self.process.exit_now()
        {
            let was_let = self.let_end.is_some_and(|until| until.elapsed() < ENDS_WITHIN);
            let may_end = self.may_end || was_let;
            self.ended = Some((status.to_string(), self.started.elapsed(), may_end));
            self.wanted = false;
        }
    }
}

/// Whether the last line with `what` comes after the last one with `than`.
fn is_after(log: &str, what: &str, than: &str) -> bool {
    let last = log.lines().rev().find(|line| line.contains(what) || line.contains(than));
    last.is_some_and(|line| line.contains(what))
}

#[cfg(test)]
mod tests {
    use super::is_after;

    #[test]
    fn who_started_over_and_did_not_serve_since_is_starting() {
        let log = "serving\nstarting over\nserving\nfollower\n";
        assert!(!is_after(log, "starting over", "serving"));
        assert!(is_after(
            &format!("{log}starting over\nError: full\n"),
            "starting over",
            "serving"
        ));
        assert!(!is_after("", "starting over", "serving"));
    }
}
