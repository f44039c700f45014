//! Starts, kills, pauses and stops a process under test, and reads its log.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::{
    io::retry_on_intr,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid},
};

/// Number of log lines shown on failure.
const TAIL_LINES: usize = 30;
/// Maximum wait for SIGSTOP to take effect.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether any thread is running or in interruptible sleep. A thread blocked on disk I/O is
/// neither.
fn has_runnable_thread(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads
        .filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok())
        // The state follows the thread's name, which is in parentheses.
        .any(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['R', 'S'])))
}

/// A command line, and its child process while one exists. The log is appended to across restarts.
#[derive(Debug)]
pub struct Process {
    name: String,
    program: PathBuf,
    arguments: Vec<OsString>,
    /// Appended to the arguments.
    extra: Vec<OsString>,
    log: PathBuf,
    /// A wrapper command, such as one that enters a namespace.
    prefix: Vec<String>,
    child: Option<Child>,
    paused: bool,
}

impl Process {
    /// Configures the process without starting it.
    #[must_use]
    pub fn new(name: String, program: PathBuf, arguments: Vec<OsString>, log: PathBuf) -> Self {
        let extra = Vec::new();
        let prefix = Vec::new();
        Self { name, program, arguments, extra, log, prefix, child: None, paused: false }
    }

    /// Sets a wrapper command, from the next start on. It must `exec` the binary, so that signals
    /// reach the binary.
    pub fn set_prefix(&mut self, prefix: Vec<String>) {
        self.prefix = prefix;
    }

    /// Replaces the arguments of the next start.
    pub fn set_arguments(&mut self, arguments: Vec<OsString>) {
        self.arguments = arguments;
    }

    /// Replaces the extra arguments, from the next start on.
    pub fn set_extra(&mut self, extra: Vec<OsString>) {
        self.extra = extra;
    }

    /// The binary of the next start.
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Replaces the binary, from the next start on.
    pub fn set_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// # Panics
    /// If it is already running, or cannot be started.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} is already running", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log).expect("a log file");
        let errors = log.try_clone().expect("a second handle to the log");
        let is_fault = |argument: &OsString| argument.as_encoded_bytes().starts_with(b"fault.");
        let injects_faults = self.arguments.iter().chain(&self.extra).any(is_fault);
        let program =
            if injects_faults { with_fault_hooks(&self.program) } else { self.program.clone() };
        let mut command = match self.prefix.split_first() {
            None => Command::new(&program),
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(&program);
                command
            }
        };
        // Settings come from the test alone, not from the shell that runs it.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("RAFTMQ_") || name == "NAMESRV_ADDR" {
                command.env_remove(name);
            }
        }
        let child = command
            .args(&self.arguments)
            .args(&self.extra)
            // Backtraces for panics, but not for returned errors.
            .env("RUST_BACKTRACE", "1")
            .env("RUST_LIB_BACKTRACE", "0")
            .env("NO_COLOR", "1")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .unwrap_or_else(|e| panic!("failed to start {}: {e}", program.display()));
        self.child = Some(child);
        self.paused = false;
    }

    /// Whether the process is alive, paused or not.
    pub fn is_running(&mut self) -> bool {
        match &mut self.child {
            Some(child) => matches!(child.try_wait(), Ok(None)),
            None => false,
        }
    }

    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Whether the process is alive and not paused.
    pub fn is_active(&mut self) -> bool {
        self.is_running() && !self.paused
    }

    /// The process id, while there is a process.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().unwrap_or_else(|| panic!("{} is not running", self.name));
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).unwrap_or_else(|e| panic!("failed to signal {}: {e}", self.name));
    }

    /// Sends SIGKILL and waits for the exit. Does nothing if it is not running.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        self.paused = false;
    }

    /// Sends SIGKILL without waiting: a process that writes to a frozen disk exits only after the
    /// disk is thawed.
    pub fn begin_to_kill(&mut self) -> Ending {
        self.paused = false;
        let Some(child) = &mut self.child else { return Ending(None) };
        let _ = child.kill();
        Ending(i32::try_from(child.id()).ok().and_then(Pid::from_raw))
    }

    /// SIGSTOP. Its sockets stay open.
    ///
    /// Waits for the signal to take effect: until the thread that receives it is scheduled, the
    /// other threads keep running.
    #[allow(clippy::disallowed_methods, reason = "callers are synchronous, and the wait is short")]
    pub fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.paused = true;
        let start = Instant::now();
        while self.pid().is_some_and(has_runnable_thread) && start.elapsed() < PAUSE_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// SIGCONT.
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.paused = false;
    }

    /// SIGTERM. [`Process::exit`] waits for the exit.
    pub fn terminate(&mut self) {
        self.signal(Signal::TERM);
    }

    /// The exit status, if the process has exited.
    pub fn exit_now(&mut self) -> Result<Option<ExitStatus>> {
        let child = self.child.as_mut().context("no process")?;
        let ended = child.try_wait()?;
        if ended.is_some() {
            self.child = None;
        }
        Ok(ended)
    }

    /// Waits for the process to exit.
    pub async fn exit(&mut self, budget: Duration) -> Result<ExitStatus> {
        wait_for_exit(&self.name.clone(), budget, || self.exit_now()).await
    }

    /// Its standard output and error so far, across restarts.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read(&self.log).map(|b| String::from_utf8_lossy(&b).into_owned()).unwrap_or_default()
    }

    /// The last lines of the log.
    #[must_use]
    pub fn tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    /// The log lines that report a panic.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        self.log().lines().filter(|l| l.contains("panicked at")).map(str::to_owned).collect()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Polls `exit_now` until the process has exited. A caller whose [`Process`] is behind a lock takes
/// it for each poll only, so that other tasks can inspect the process meanwhile.
pub async fn wait_for_exit(
    name: &str,
    timeout: Duration,
    mut exit_now: impl FnMut() -> Result<Option<ExitStatus>>,
) -> Result<ExitStatus> {
    let start = Instant::now();
    loop {
        if let Some(status) = exit_now()? {
            return Ok(status);
        }
        ensure!(start.elapsed() < timeout, "{name} did not exit within {timeout:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The binary to run for `fault.*` settings, which the shipped build refuses: `NAME-faults` beside
/// `program` if it exists, otherwise `program` itself.
#[must_use]
pub fn with_fault_hooks(program: &Path) -> PathBuf {
    let mut variant = program.as_os_str().to_owned();
    variant.push("-faults");
    Some(PathBuf::from(variant)).filter(|path| path.exists()).unwrap_or_else(|| program.to_owned())
}

/// A process that has been sent SIGKILL.
#[derive(Debug)]
#[must_use]
pub struct Ending(Option<Pid>);

impl Ending {
    /// Waits for the exit without reaping the child or borrowing its [`Process`], which others can
    /// inspect or restart meanwhile.
    pub fn wait(self) {
        if let Some(pid) = self.0 {
            // An error means that the child has already been reaped.
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            let _ = retry_on_intr(|| waitid(WaitId::Pid(pid), options));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs a binary to completion, and returns its exit status and output.
///
/// # Panics
/// If it does not start, or runs for longer than `budget`.
pub async fn run_to_end(
    program: &Path,
    arguments: &[&str],
    directory: &Path,
    budget: Duration,
) -> (ExitStatus, String) {
    let name = format!("{} {}", program.display(), arguments.join(" "));
    let arguments = arguments.iter().map(OsString::from).collect();
    let log = tempfile::NamedTempFile::new_in(directory).expect("a file for its output");
    let mut process = Process::new(name, program.to_owned(), arguments, log.path().to_owned());
    process.start();
    let status = process.exit(budget).await.unwrap_or_else(|e| panic!("{e:#}\n{}", process.log()));
    (status, process.log())
}

/// Resident memory of a process in bytes.
pub fn resident_memory(pid: u32) -> Result<u64> {
    memory(pid, "VmRSS:")
}

/// Peak resident memory of a process in bytes.
pub fn peak_memory(pid: u32) -> Result<u64> {
    memory(pid, "VmHWM:")
}

/// Resident memory of a process without mapped files, in bytes.
pub fn anonymous_memory(pid: u32) -> Result<u64> {
    memory(pid, "RssAnon:")
}

fn memory(pid: u32, field: &'static str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).context("process status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).context(field)?;
    let kib: u64 = line.trim().trim_end_matches(" kB").trim().parse()?;
    Ok(kib * 1024)
}
