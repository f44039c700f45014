//! `mqadmin localCluster`, run from installed binaries.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use proto::remoting::Frame;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::Value;
use tests::address::Host;
use tests::binaries::program;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, alone};
use tests::eventually;
use tests::process::{Process, run_to_end};
use tests::scratch::Scratch;

/// A running `mqadmin localCluster`.
pub(super) struct LocalCluster(Process);

impl LocalCluster {
    /// Also returns its output up to the point where it is ready.
    pub(super) async fn start(
        mqadmin: PathBuf,
        directory: &Path,
        host: Host,
        json: bool,
    ) -> (Self, String) {
        let mut arguments = arguments(directory, host);
        arguments.extend(json.then(|| "--json".into()));
        let arguments = arguments.into_iter().map(Into::into).collect();
        let process =
            Process::new("localCluster".into(), mqadmin, arguments, directory.join("out"));
        let mut cluster = Self(process);
        let before = cluster.0.log().len();
        cluster.0.start();
        let printed = eventually("the local cluster is ready", CATCH_UP, async || {
            let printed = cluster.0.log().split_off(before);
            if printed.ends_with(if json { "\n}\n" } else { "hello\n" }) {
                Ok(printed)
            } else {
                Err(printed)
            }
        })
        .await;
        (cluster, printed)
    }

    pub(super) async fn interrupt(mut self) {
        kill_process(pid(&self.0.pid().into()), Signal::INT).expect("it runs");
        assert!(self.0.exit(CATCH_UP).await.expect("it stops").success(), "{}", self.0.log());
    }
}

impl Drop for LocalCluster {
    /// SIGKILL would leave the servers running after a failed test.
    fn drop(&mut self) {
        if self.0.is_running() {
            self.0.terminate();
            let _ = rustix::process::waitpid(
                Some(pid(&self.0.pid().into())),
                rustix::process::WaitOptions::empty(),
            );
        }
    }
}

fn pid(number: &Value) -> Pid {
    number.as_i64().and_then(|pid| Pid::from_raw(pid.try_into().ok()?)).expect("a pid")
}

fn arguments(directory: &Path, host: Host) -> Vec<String> {
    vec![
        "localCluster".into(),
        format!("--dataDir={}/local-cluster", directory.display()),
        format!("--host={}", host.ip()),
        "--set=log.disk_high=100".into(),
        "--set=log.disk_full=100".into(),
    ]
}

async fn refusal(directory: &Path, host: Host, more: &[&str]) -> String {
    let arguments = arguments(directory, host);
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).chain(more.to_vec()).collect();
    let (status, output) = run_to_end(&program("mqadmin"), &arguments, directory, CATCH_UP).await;
    assert_eq!(status.code(), Some(1), "{output}");
    output
}

/// The Dashboard and Java 4.3 connect two ports below each address of a route.
#[tokio::test(flavor = "multi_thread")]
async fn each_broker_has_its_own_vip_port_and_keeps_its_address() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let host = Host::reserve();
    let (cluster, _) = LocalCluster::start(program("mqadmin"), scratch.path(), host, true).await;
    let mut name_server = Connection::open((host.ip(), 9876).into()).await;
    let routed = eventually("three brokers are listed", CATCH_UP, async || {
        let cluster = name_server.ok(Frame::new(106)).await.body;
        let cluster: Value = serde_json::from_slice(&cluster).expect("JSON");
        let addresses = cluster["brokerAddrTable"]["broker-a"]["brokerAddrs"].as_object();
        addresses.filter(|all| all.len() == 3).cloned().ok_or_else(|| cluster.to_string())
    })
    .await;
    for address in routed.values() {
        let address: SocketAddr =
            address.as_str().and_then(|it| it.parse().ok()).expect("an address");
        let mut vip = Connection::open((address.ip(), address.port() - 2).into()).await;
        let settings = String::from_utf8_lossy(&vip.ok(Frame::new(26)).await.body).into_owned();
        assert!(settings.contains(&format!("listenPort={}\n", address.port())), "{settings}");
    }
    let line = format!("getBrokerConfig -n {0}:9876 -b {0}:8083", host.ip());
    let arguments: Vec<&str> = line.split(' ').collect();
    let (status, output) =
        run_to_end(&program("mqadmin"), &arguments, scratch.path(), CATCH_UP).await;
    assert!(status.success(), "{output}");
    cluster.interrupt().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_installed_cluster_survives_a_kill_and_keeps_its_data_across_restarts() {
    let _alone = alone().await;
    let scratch = Scratch::new();
    let host = Host::reserve();
    let directory = scratch.path();
    std::fs::create_dir(directory.join("bin")).expect("a directory");
    for name in ["broker", "namesrv", "mqadmin"] {
        std::fs::copy(program(name), directory.join("bin").join(name)).expect("a copy");
    }
    let mqadmin = directory.join("bin/mqadmin");
    let (cluster, printed) = LocalCluster::start(mqadmin.clone(), directory, host, true).await;
    let report: Value = serde_json::from_str(&printed).expect("JSON");
    let admin = async |line: &str| {
        let address = report["address"].as_str().expect("an address");
        let arguments: Vec<&str> = line.split(' ').chain(["-n", address]).collect();
        let (status, output) = run_to_end(&mqadmin, &arguments, directory, CATCH_UP).await;
        assert!(status.success(), "{line}: {output}");
        output
    };
    admin("sendMessage -t orders -p before-kill").await;
    assert!(refusal(directory, host, &[]).await.contains("already running"));
    let servers = report["servers"].as_array().expect("servers");
    kill_process(pid(&servers[2]["pid"]), Signal::KILL).expect("broker-1 runs");
    admin("sendMessage -t orders -p after-kill").await;
    let console = report["console"].as_str().and_then(|url| url.strip_prefix("http://"));
    let console = console.and_then(|rest| rest.trim_end_matches('/').parse().ok()).expect("a URL");
    let page = eventually("the console responds", CATCH_UP, async || {
        tests::http::get_async(console, "/").await.map_err(|error| error.to_string())
    });
    assert!(page.await.contains("broker-a"));
    cluster.interrupt().await;
    assert!(servers.iter().all(|server| test_kill_process(pid(&server["pid"])).is_err()));

    assert!(refusal(directory, host, &["--portOffset=7"]).await.contains("--portOffset 0"));
    let (cluster, _) = LocalCluster::start(mqadmin.clone(), directory, host, false).await;
    let stored = admin("printMsg -t orders").await;
    assert!(stored.contains("before-kill") && stored.contains("after-kill"), "{stored}");
    cluster.interrupt().await;
}

#[tokio::test]
async fn a_busy_port_and_a_bad_setting_are_named() {
    let scratch = Scratch::new();
    let host = Host::reserve();
    let output = refusal(scratch.path(), host, &["--set=no_such_key=1"]).await;
    assert!(output.contains("no_such_key"), "{output}");
    let _busy = TcpListener::bind((host.ip(), 9877)).expect("no server is left");
    let output = refusal(scratch.path(), host, &[]).await;
    assert!(output.contains(":9877") && output.contains("--portOffset"), "{output}");
}
