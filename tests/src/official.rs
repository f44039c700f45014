//! Official clients from their package registries: installed once into the target directory,
//! unmodified and at a pinned version, and run as programs (`tests/clients/README.md`).

use std::fmt;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jepsen::{Action, Event, History, Message, Outcome};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::installation::{maven, once, run};
use crate::{binaries, eventually};

/// Interpreters start slowly on a loaded machine.
const START: Duration = Duration::from_secs(60);

/// A language with an official client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Python,
    Node,
    Rust,
    Java,
    Go,
}

/// The languages that `make test` runs.
pub const LANGUAGES: [Language; 3] = [Language::Python, Language::Node, Language::Rust];
/// The languages that `make test-clients` runs: their toolchains are large.
pub const LARGE: [Language; 2] = [Language::Java, Language::Go];

impl Language {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Python => "python",
            Self::Node => "node",
            Self::Rust => "rust",
            Self::Java => "java",
            Self::Go => "go",
        }
    }

    /// The Rust crate has no push consumer.
    #[must_use]
    pub fn has_push_consumer(self) -> bool {
        match self {
            Self::Python | Self::Node | Self::Java | Self::Go => true,
            Self::Rust => false,
        }
    }

    /// A command that runs the client; the mode and the options are still to be added.
    ///
    /// # Panics
    /// If the client cannot be installed. The message names the missing tool.
    pub(crate) fn command(self) -> tokio::process::Command {
        let installed = self.installed();
        match self {
            Self::Python => {
                let mut command = tokio::process::Command::new(installed.join("bin/python"));
                command.arg(self.sources().join("client.py"));
                command
            }
            Self::Node => {
                let mut command = tokio::process::Command::new("node");
                command.arg(self.sources().join("client.js"));
                command.env("NODE_PATH", installed.join("node_modules"));
                command
            }
            Self::Rust => {
                let mut command =
                    tokio::process::Command::new(installed.join("debug/official-rust-client"));
                // Each Telemetry stream that the server closes keeps one of its threads busy
                // forever.
                command.env("TOKIO_WORKER_THREADS", "16");
                command
            }
            Self::Java => {
                let mut command = tokio::process::Command::new("java");
                command.arg("-cp").arg(java_class_path()).arg("Client");
                command
            }
            Self::Go => tokio::process::Command::new(installed.join("client")),
        }
    }

    fn sources(self) -> PathBuf {
        binaries::repository().join("tests/clients").join(self.name())
    }

    /// The directory into which the client was installed, by this call if need be.
    pub fn installed(self) -> &'static Path {
        static PYTHON: OnceLock<PathBuf> = OnceLock::new();
        static NODE: OnceLock<PathBuf> = OnceLock::new();
        static RUST: OnceLock<PathBuf> = OnceLock::new();
        static JAVA: OnceLock<PathBuf> = OnceLock::new();
        static GO: OnceLock<PathBuf> = OnceLock::new();
        let directory = binaries::target().join("clients").join(self.name());
        match self {
            Self::Python => PYTHON.get_or_init(|| install_python(&self.sources(), directory)),
            Self::Node => NODE.get_or_init(|| install_node(&self.sources(), directory)),
            Self::Rust => RUST.get_or_init(|| build_rust(&self.sources(), directory)),
            Self::Java => JAVA.get_or_init(|| build_java(&self.sources(), directory)),
            Self::Go => GO.get_or_init(|| build_go(&self.sources(), directory)),
        }
    }
}

/// The class path of the Java client's programs, which are installed if necessary.
#[must_use]
pub fn java_class_path() -> String {
    format!("{0}/classes:{0}/dependency/*", Language::Java.installed().display())
}

pub(crate) fn install_python(sources: &Path, directory: PathBuf) -> PathBuf {
    let requirements = sources.join("requirements.txt");
    once(&directory, &requirements, || {
        let hint = "Python 3.15 is needed, with venv and pip";
        run(Command::new("python3").args(["-m", "venv"]).arg(&directory), hint);
        let mut pip = Command::new(directory.join("bin/python"));
        pip.args(["-m", "pip", "install", "--quiet", "-r"]).arg(&requirements);
        run(&mut pip, "the Python package index must be reachable");
    });
    directory
}

pub(crate) fn install_node(sources: &Path, directory: PathBuf) -> PathBuf {
    once(&directory, &sources.join("package-lock.json"), || {
        for file in ["package.json", "package-lock.json"] {
            fs::copy(sources.join(file), directory.join(file)).expect("a copy of the package file");
        }
        let mut npm = Command::new("npm");
        npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(&directory);
        run(&mut npm, "Node.js 26 is needed; the npm registry must be reachable");
    });
    directory
}

fn build_rust(sources: &Path, directory: PathBuf) -> PathBuf {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--locked", "--quiet"]).current_dir(sources);
    build.env("CARGO_TARGET_DIR", &directory);
    once(&directory, sources, || run(&mut build, "the crate registry must be reachable"));
    directory
}

fn build_java(sources: &Path, directory: PathBuf) -> PathBuf {
    maven(sources, &directory, &[]);
    directory
}

pub(crate) fn build_go(sources: &Path, directory: PathBuf) -> PathBuf {
    let module =
        sources.ancestors().find(|parent| parent.join("go.mod").exists()).expect("a Go module");
    let mut build = Command::new("go");
    build.args(["build", "-o"]).arg(directory.join("client")).arg(".").current_dir(sources);
    build.env("CGO_ENABLED", "0");
    let hint = "Go 1.27 or later is needed; the Go module proxy must be reachable";
    once(&directory, module, || run(&mut build, hint));
    directory
}

/// One line that a client reported.
#[derive(Debug, Clone, Deserialize)]
pub struct Line {
    pub event: String,
    /// Since the client was ready.
    pub at_ms: u64,
    pub body: Option<String>,
    pub id: Option<String>,
    pub tag: Option<String>,
    pub attempt: Option<u32>,
    pub offset: Option<u64>,
    pub error: Option<String>,
}

/// A running client program. It is killed when dropped.
#[derive(Debug)]
pub struct Official {
    pub language: Language,
    name: String,
    child: tokio::process::Child,
    reader: Option<tokio::task::JoinHandle<()>>,
    lines: Arc<Mutex<Vec<Line>>>,
    errors: PathBuf,
}

impl fmt::Display for Official {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Official {
    /// Starts `mode` with `options`, as `[("topic", "orders"), ...]`. The library logs below
    /// `directory`, which is its home. With `names` it sees that file as `/etc/hosts`.
    ///
    /// # Panics
    /// When the client is not installed and cannot be.
    pub fn start(
        language: Language,
        mode: &str,
        directory: &Path,
        options: &[(&str, &str)],
        environment: &[(&str, &str)],
        names: Option<&Path>,
    ) -> Self {
        let mut command = match names {
            Some(names) => with_hosts(names, &language.command()),
            None => language.command(),
        };
        command.arg(mode);
        for (name, value) in options {
            command.arg(format!("--{name}")).arg(value);
        }
        let home = directory.join(format!("home-{}", language.name()));
        fs::create_dir_all(&home).expect("a home for the client");
        let errors = home.join(format!("{mode}.stderr"));
        let file = fs::OpenOptions::new().create(true).append(true).open(&errors);
        command.env("HOME", &home).envs(environment.iter().copied());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(file.expect("a log file"));
        let mut child = command.kill_on_drop(true).spawn().expect("the client starts");
        let output = child.stdout.take().expect("standard output is piped");
        let lines = Arc::new(Mutex::new(Vec::new()));
        let reports = home.join(format!("{mode}.stdout"));
        let reader = Some(tokio::spawn(read(output, Arc::clone(&lines), reports)));
        let name = format!("{} {mode}", language.name());
        Self { language, name, child, reader, lines, errors }
    }

    /// Everything reported so far.
    ///
    /// # Panics
    /// Never: no holder of the lock panics.
    #[must_use]
    pub fn lines(&self) -> Vec<Line> {
        self.lines.lock().clone()
    }

    /// The lines of one kind.
    #[must_use]
    pub fn of(&self, event: &str) -> Vec<Line> {
        let lines = self.lines.lock();
        lines.iter().filter(|l| l.event == event).cloned().collect()
    }

    /// Sends SIGKILL, and reads the rest of its output.
    ///
    /// # Panics
    /// Never: a child can be killed and waited for.
    pub async fn kill(&mut self) {
        self.child.kill().await.expect("a child can be killed");
        self.read_to_end().await;
    }

    /// Reads the rest of an exited client's output.
    async fn read_to_end(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.await.expect("the reader ends with the pipe");
        }
    }

    /// Waits until the client has started.
    ///
    /// # Panics
    /// If it does not. The message includes its standard error.
    pub async fn ready(&mut self) {
        self.has("ready", 1, START).await;
    }

    /// Waits until it has reported `count` lines of a kind.
    ///
    /// # Panics
    /// When it does not within `budget`, or ends before.
    pub async fn has(&mut self, event: &str, count: usize, budget: Duration) {
        let condition = format!("{}: {count} x {event}", self.name);
        let errors = self.errors.clone();
        eventually(&condition, budget, async || {
            let ended = self.child.try_wait().ok().flatten();
            if ended.is_some() {
                // Its last lines may still be in the pipe.
                self.read_to_end().await;
            }
            let lines = self.lines.lock();
            let have = lines.iter().filter(|l| l.event == event).count();
            if have >= count {
                return Ok(());
            }
            if let Some(status) = ended
                && lines.iter().all(|l| l.event != "done")
            {
                let text = fs::read_to_string(&errors).unwrap_or_default();
                panic!("{condition}: exited with {status}; {have} seen\n{}", tail(&text));
            }
            let problems: Vec<_> = lines.iter().filter_map(|l| l.error.as_ref()).collect();
            let last = problems.last();
            Err(format!("{have} seen, {} problems, the last: {last:?}", problems.len()))
        })
        .await;
    }

    /// Waits until the client reports that it is done.
    ///
    /// # Panics
    /// When it does not come within `budget`.
    pub async fn done(&mut self, budget: Duration) {
        self.has("done", 1, budget).await;
    }

    /// The longest time without a successful send between the first and the last success, in ms.
    #[must_use]
    pub fn write_gap_ms(&self) -> u64 {
        let sent = self.of("sent");
        sent.windows(2).map(|pair| pair[1].at_ms - pair[0].at_ms).max().unwrap_or(u64::MAX)
    }

    /// Records this client's operations in `history`. Bodies are `<prefix>-<number>`, and a
    /// prefix's position in `senders` is its sender id.
    pub fn enter(&self, history: &mut History, group: &str, senders: &[&str]) {
        Self::enter_lines(&self.lines(), history, group, senders);
    }

    /// Records the send that may have been in flight, unreported, when a producer was killed.
    ///
    /// # Panics
    /// When its bodies are not numbered.
    pub fn enter_unfinished(&self, history: &mut History, senders: &[&str]) {
        let reported = self.of("sent").len() + self.of("failed").len();
        let sender = senders.iter().position(|s| *s == self.language.name());
        let sender = u32::try_from(sender.expect("a known sender")).expect("few senders");
        let count = u32::try_from(reported).expect("a test's messages fit");
        let message = Message::new(sender, count);
        let action = Action::Send { message, fate: Outcome::Unknown, offset: None };
        history.record(Event { began: 0, ended: 0, action });
    }

    fn enter_lines(lines: &[Line], history: &mut History, group: &str, senders: &[&str]) {
        let message = |line: &Line| {
            let body = line.body.as_deref()?;
            let (prefix, count) = body.rsplit_once('-')?;
            let sender = u32::try_from(senders.iter().position(|s| *s == prefix)?).ok()?;
            Some(Message::new(sender, count.parse().ok()?))
        };
        for line in lines {
            let action = match (line.event.as_str(), message(line)) {
                ("sent", Some(message)) => {
                    Action::Send { message, fate: Outcome::Done, offset: line.offset }
                }
                ("failed", Some(message)) => {
                    Action::Send { message, fate: Outcome::Unknown, offset: None }
                }
                ("received", Some(message)) => Action::Receive {
                    group: group.to_owned(),
                    message,
                    place: None,
                    attempt: line.attempt.unwrap_or(0),
                },
                ("received", None) => Action::Garbage {
                    group: group.to_owned(),
                    what: line.body.clone().unwrap_or_default(),
                },
                _ => continue,
            };
            history.record(Event { began: 0, ended: 0, action });
        }
    }
}

/// The same command in its own mount namespace, in which `names` is `/etc/hosts`. That needs no
/// privileges, and leaves the machine's file alone.
fn with_hosts(names: &Path, command: &tokio::process::Command) -> tokio::process::Command {
    let inner = command.as_std();
    let mut outer = tokio::process::Command::new("unshare");
    outer.args(["--map-root-user", "--mount", "sh", "-c"]);
    outer.arg(r#"mount --bind "$0" /etc/hosts && exec "$@""#);
    outer.arg(names).arg(inner.get_program()).args(inner.get_args());
    for (name, value) in inner.get_envs() {
        if let Some(value) = value {
            outer.env(name, value);
        }
    }
    outer
}

/// Collects a client's reports, and copies all its output to `file` for debugging.
async fn read(output: tokio::process::ChildStdout, lines: Arc<Mutex<Vec<Line>>>, file: PathBuf) {
    let copy = fs::OpenOptions::new().create(true).append(true).open(file);
    let mut copy = copy.expect("a file for the client's output");
    let mut reader = BufReader::new(output).lines();
    while let Ok(Some(text)) = reader.next_line().await {
        let _ = writeln!(copy, "{text}");
        // Libraries print to standard output too; lines that are not reports are theirs.
        if let Ok(line) = serde_json::from_str(&text) {
            lines.lock().push(line);
        }
    }
}

pub(crate) fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}
