//! Classic clients: Apache's Java client with our scenarios, and a connection that sends single
//! frames.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::BytesMut;
use proto::remoting::Frame;
use raftmq_client::Credentials;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::process::run_to_end;
use crate::scratch::Scratch;
use crate::{binaries, installation};

/// The client version of `make test`.
pub const CURRENT: &str = "5.5.0";
const SPRING_STARTER: &str = "2.3.5";
/// The version of `rocketmq-tools` in Apache's rocketmq-exporter.
const EXPORTER_TOOLS: &str = "4.9.4";
const STREAMS: &str = "1.1.1";
const GRPC_SPRING_STARTER: &str = "2.3.1";
/// The scenarios that every client version runs, on a cluster that creates topics on use.
pub const SCENARIOS: [&str; 15] = [
    "transactions",
    "rebalance",
    "reset",
    "retries",
    "delays",
    "timestamp",
    "sends",
    "creation",
    "reply",
    "trace",
    "filters",
    "seek",
    "pull",
    "broadcast",
    "orderly",
];
/// Those that need version 5.
pub const SCENARIOS_OF_5: [&str; 3] = ["tools", "recall", "compression"];

const SCENARIOS_TIMEOUT: Duration = Duration::from_secs(400);
/// Above the server's 3 s, so that no response by then means none at all.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// Builds the scenarios against this version of the client, and returns their class path.
///
/// # Panics
/// When Maven fails.
#[must_use]
pub fn install(version: &str) -> String {
    build("classic-java", version)
}

/// Builds the application of the Spring starter, and returns its class path.
#[must_use]
pub fn install_spring() -> String {
    build("classic-spring", SPRING_STARTER)
}

/// The same for the starter of the gRPC client.
#[must_use]
pub fn install_grpc_spring() -> String {
    build("grpc-spring", GRPC_SPRING_STARTER)
}

/// Builds the replay of rocketmq-exporter's calls, and returns its class path.
#[must_use]
pub fn install_exporter() -> String {
    build("classic-exporter", EXPORTER_TOOLS)
}

/// The same for rocketmq-streams.
#[must_use]
pub fn install_streams() -> String {
    build("classic-streams", STREAMS)
}

/// Builds the Java loads against this version of the client, and returns their class path.
#[must_use]
pub fn install_load(version: &str) -> String {
    build("classic-load", version)
}

/// Builds the Java and Go loads of the migration tests, and returns a class path and a program.
#[must_use]
pub fn install_move_loads(java_version: &str) -> (String, PathBuf) {
    let sources = binaries::repository().join("tests/clients/classic-go/move");
    let go =
        crate::official::build_go(&sources, binaries::target().join("clients/classic-go-move"));
    (install_load(java_version), go.join("client"))
}

fn build(project: &str, version: &str) -> String {
    let out = binaries::target().join(format!("clients/{project}-{version}"));
    let sources = binaries::repository().join("tests/clients").join(project);
    installation::maven(&sources, &out, &[format!("-Drocketmq.version={version}")]);
    format!("{0}/classes:{0}/dependency/*", out.display())
}

/// Builds the program of the Go client, and returns its path.
#[must_use]
pub fn install_go() -> PathBuf {
    let sources = binaries::repository().join("tests/clients/classic-go");
    crate::official::build_go(&sources, binaries::target().join("clients/classic-go"))
        .join("client")
}

/// Installs the wheel of the C++ client, and returns its interpreter and our script. The gRPC
/// client has the same module name, so each has its own virtual environment.
#[must_use]
pub fn install_python() -> (PathBuf, PathBuf) {
    let sources = binaries::repository().join("tests/clients/classic-python");
    let directory = binaries::target().join("clients/classic-python");
    let python = crate::official::install_python(&sources, directory).join("bin/python");
    (python, sources.join("client.py"))
}

/// Runs scenarios, with these Java system properties.
///
/// # Panics
/// When one fails.
pub async fn run(class_path: &str, name_server: &str, properties: &[&str], scenarios: &[&str]) {
    let arguments = [&["Scenarios", name_server], scenarios].concat();
    assert_passed(&java(class_path, &[], properties, &arguments).await, scenarios);
}

/// # Panics
/// Unless the output says that each of the scenarios passed.
pub fn assert_passed(output: &str, scenarios: &[&str]) {
    let passed = output.lines().filter(|line| line.starts_with("ok ")).collect::<Vec<_>>();
    assert_eq!(passed.len(), scenarios.len(), "{output}");
    eprintln!("{}", passed.join("\n"));
}

/// Runs a main class to its end, and returns its output. Environment variables and system
/// properties are `NAME=VALUE`.
pub async fn java(
    class_path: &str,
    environment: &[&str],
    properties: &[&str],
    main_and_arguments: &[&str],
) -> String {
    // Apache's mqadmin writes bodies to this fixed path, whichever user runs the tests.
    for shared in ["/tmp/rocketmq", "/tmp/rocketmq/msgbodys"] {
        if fs::create_dir(shared).is_ok() {
            drop(fs::set_permissions(shared, Permissions::from_mode(0o1777)));
        }
    }
    let home = Scratch::new();
    let own = ["user.home", "java.io.tmpdir"]
        .map(|property| format!("{property}={}", home.path().display()));
    let properties = properties.iter().copied().chain(own.iter().map(String::as_str));
    let properties: Vec<String> = properties.map(|property| format!("-D{property}")).collect();
    let mut arguments = environment.to_vec();
    arguments.extend(["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path]);
    arguments.extend(properties.iter().map(String::as_str));
    arguments.extend(main_and_arguments);
    run_to_end(Path::new("env"), &arguments, home.path(), SCENARIOS_TIMEOUT).await.1
}

/// One remoting connection.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    input: BytesMut,
    opaque: i32,
    user: Option<Credentials>,
}

impl Connection {
    /// # Panics
    /// When nothing listens there.
    pub async fn open(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("a connection");
        stream.set_nodelay(true).expect("a socket option");
        Self { stream, input: BytesMut::new(), opaque: 0, user: None }
    }

    #[must_use]
    pub fn signing(self, access_key: &str, secret_key: &str) -> Self {
        Self { user: Some(Credentials::new(access_key, secret_key)), ..self }
    }

    /// # Panics
    /// When the connection is broken.
    pub async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("an open connection");
    }

    /// Sends a request without waiting, and returns its `opaque`.
    ///
    /// # Panics
    /// When it is too large.
    pub async fn send(&mut self, request: Frame) -> i32 {
        let bytes = self.encode(request);
        self.write(&bytes).await;
        self.opaque
    }

    /// Gives the request the next `opaque`.
    fn encode(&mut self, mut request: Frame) -> Vec<u8> {
        if let Some(user) = &self.user {
            request = user.sign_frame(request);
        }
        self.opaque += 1;
        request.opaque = self.opaque;
        [&request.encode_head().expect("a frame")[..], &request.body].concat()
    }

    /// The next frame from the server; `None` if it closes the connection instead.
    ///
    /// # Panics
    /// When it sends something else.
    pub async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = Frame::decode(&mut self.input).expect("a frame") {
                return Some(frame);
            }
            self.stream.read_buf(&mut self.input).await.ok().filter(|bytes| *bytes > 0)?;
        }
    }

    /// The response to a request; `None` if there is none. Other frames are skipped.
    pub async fn try_call(&mut self, request: Frame) -> Option<Frame> {
        let bytes = self.encode(request);
        let opaque = self.opaque;
        self.stream.write_all(&bytes).await.ok()?;
        let response = async {
            loop {
                let frame = self.next().await?;
                if frame.is_response() && frame.opaque == opaque {
                    return Some(frame);
                }
            }
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok()?
    }

    /// # Panics
    /// When there is no response.
    pub async fn call(&mut self, request: Frame) -> Frame {
        let code = request.code;
        self.try_call(request).await.unwrap_or_else(|| panic!("no response to request {code}"))
    }

    /// # Panics
    /// Unless the request succeeds.
    pub async fn ok(&mut self, request: Frame) -> Frame {
        let code = request.code;
        let response = self.call(request).await;
        assert_eq!(response.code, 0, "request {code}: {}", response.remark);
        response
    }
}
