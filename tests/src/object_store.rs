//! S3-compatible servers, which `.ci/object-stores` installs. They have fixed ports, and belong in
//! a network namespace with nothing but loopback.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::process::Command;

use crate::process::Process;
use crate::scratch::Scratch;
use crate::{binaries, eventually};

pub const ADDRESS: &str = "127.0.0.1:9000";
/// A command prefix that replaces the environment with the servers' keys.
pub const WITH_KEYS: [&str; 4] =
    ["env", "-i", "AWS_ACCESS_KEY_ID=raftmq", "AWS_SECRET_ACCESS_KEY=raftmq-secret"];
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// SeaweedFS reaches its own parts through Unix sockets in `/tmp`, which network namespaces share.
/// Two of them would serve each other's requests, so each holds this lock.
const SEAWEEDFS_LOCK: &str = "/tmp/seaweedfs-raftmq.lock";
const LOCK_TIMEOUT: Duration = Duration::from_mins(10);

/// A running server with the bucket `backups`.
#[derive(Debug)]
pub struct ObjectStore {
    pub process: Process,
    endpoint: String,
    scratch: Scratch,
    /// Released after `process` has ended.
    _lock: Option<File>,
}

impl ObjectStore {
    /// MinIO for the domain `s3.test`, with the KMS key `mq`. It uses TLS if `certificates` holds
    /// `public.crt` and `private.key`.
    pub async fn minio(certificates: Option<&Path>) -> Self {
        let environment = [
            "MINIO_ROOT_USER=raftmq",
            "MINIO_ROOT_PASSWORD=raftmq-secret",
            "MINIO_UPDATE=off",
            "MINIO_BROWSER=off",
            "MINIO_DOMAIN=s3.test",
            &format!("MINIO_KMS_SECRET_KEY=mq:{}=", "A".repeat(43)),
        ];
        let mut arguments = vec!["server", "data", "--address", ADDRESS];
        arguments
            .extend(certificates.and_then(Path::to_str).into_iter().flat_map(|dir| ["-S", dir]));
        let scheme = if certificates.is_some() { "https" } else { "http" };
        Self::start("minio", &arguments, &environment, scheme).await
    }

    pub async fn seaweedfs() -> Self {
        let lock = File::create(SEAWEEDFS_LOCK).expect("a lock file");
        let try_lock = async || lock.try_lock().map_err(|error| error.to_string());
        eventually("no other SeaweedFS runs", LOCK_TIMEOUT, try_lock).await;

        let arguments = "server -s3 -s3.port=9000 -s3.port.iceberg=0 -ip=127.0.0.1 -dir=. \
                         -master.volumeSizeLimitMB=256 -volume.max=100";
        let store = Self::start("weed", &Vec::from_iter(arguments.split(' ')), &[], "http").await;
        Self { _lock: Some(lock), ..store }
    }

    async fn start(name: &str, arguments: &[&str], environment: &[&str], scheme: &str) -> Self {
        let scratch = Scratch::new();
        let dir = scratch.path().display().to_string();
        let log = scratch.path().join("log");
        let program = binaries::target().join("object-stores/bin").join(name);
        let arguments = arguments.iter().map(Into::into).collect();
        let mut process = Process::new(name.to_owned(), program, arguments, log);
        let home = format!("HOME={dir}");
        let prefix = [&["env", "-C", &dir][..], &WITH_KEYS, &[&home], environment].concat();
        process.set_prefix(prefix.into_iter().map(str::to_owned).collect());
        process.start();
        let endpoint = format!("{scheme}://{ADDRESS}");
        let store = Self { process, endpoint, scratch, _lock: None };
        let create =
            async || store.curl("", &["-XPUT"]).await.map_err(|why| why + &store.process.tail());
        eventually("the bucket is created", START_TIMEOUT, create).await;
        store
    }

    /// The directory in which MinIO keeps an object, whose key begins with a slash.
    pub fn directory_of(&self, key: &str) -> PathBuf {
        self.scratch.path().join(format!("data/backups{key}"))
    }

    /// A signed request for `path` below the bucket, by another client than the one under test.
    ///
    /// # Errors
    /// curl's message.
    pub async fn curl(&self, path: &str, flags: &[&str]) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(["-fsSk", "-m10", "--noproxy", "*", "-uraftmq:raftmq-secret"]);
        curl.args([
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]);
        let output =
            curl.args(flags).arg(format!("{}/backups{path}", self.endpoint)).output().await;
        let output = output.map_err(|error| format!("curl: {error}"))?;
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}
