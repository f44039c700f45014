//! The web console, over HTTP and in Chromium. Each test starts servers and runs one of the scripts
//! beside this file against them. `CONSOLE_SCREENSHOTS=DIR` keeps a picture of each page.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]

mod classic_clients;
mod crawl;
mod holds;
mod notices;
mod operations;

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use tests::binaries::program;
use tests::cluster::CATCH_UP;
use tests::network::on_loopback_only;
use tests::official::Language;
use tests::process::{Process, run_to_end};
use tests::scratch::Scratch;
use tests::security::Secured;
use tests::{Cluster, browser, eventually};

const SCRIPT_TIMEOUT: Duration = Duration::from_mins(5);

/// The URL that a server logs.
async fn console_url(log: impl Fn() -> String) -> String {
    eventually("the console's URL is logged", CATCH_UP, async || {
        let log = log();
        let url = log.split_once("console at ").and_then(|(_, rest)| rest.split_once("/\n"));
        url.map(|(url, _)| url.to_owned()).ok_or_else(|| log.clone())
    })
    .await
}

/// Runs a script with these `NAME=VALUE` in its environment.
async fn run(script: &str, directory: &Path, variables: &[String]) {
    let script = browser::scripts().join(script).display().to_string();
    let variables = variables.iter().map(String::as_str);
    let arguments: Vec<&str> = variables.chain(["node", &script]).collect();
    let env = Path::new("/usr/bin/env");
    let (status, output) = run_to_end(env, &arguments, directory, SCRIPT_TIMEOUT).await;
    assert!(status.success(), "{output}");
}

fn start(binary: &str, arguments: &[&str], scratch: &Scratch) -> Process {
    let arguments = arguments.iter().map(Into::into).collect();
    let log = scratch.path().join("log");
    let mut process = Process::new(binary.to_owned(), program(binary), arguments, log);
    process.start();
    process
}

#[test]
fn console_of_dev_avoids_a_taken_port_and_guards_its_requests() {
    on_loopback_only("console_of_dev_avoids_a_taken_port_and_guards_its_requests", async {
        let _taken = TcpListener::bind("127.0.0.1:9880").expect("a network of its own");
        let scratch = Scratch::new();
        let arguments = [
            "--dev",
            "--raft-peers=1=127.0.0.1:20911",
            &format!("--data-dir={}/data", scratch.path().display()),
            "--set=console_hosts=mq.raftmq.test",
            "--set=log.disk_high=100",
            "--set=log.disk_full=100",
        ];
        let broker = start("broker", &arguments, &scratch);
        let url = console_url(|| broker.log()).await;
        run("open.js", scratch.path(), &[format!("CONSOLE={url}")]).await;
        assert!(broker.log().contains("Create topic markup"), "actions are audited");
    });
}

#[test]
fn console_without_authentication_is_read_only_off_loopback() {
    on_loopback_only("console_without_authentication_is_read_only_off_loopback", async {
        let scratch = Scratch::new();
        let nameserver = start(
            "namesrv",
            &["--listen=127.0.0.1:0", "--console=0.0.0.0:0", "--set=auth.mode=off"],
            &scratch,
        );
        let url = console_url(|| nameserver.log()).await;
        run("read_only.js", scratch.path(), &[format!("CONSOLE={url}")]).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn console_users_log_in_and_have_their_permissions() {
    let secured = Secured::start(Cluster::of(1), &["console=127.0.0.1:0"]).await;
    let cluster = &secured.cluster;
    let logs: [&dyn Fn() -> String; 2] =
        [&|| cluster.nameservers[0].process().log(), &|| cluster.nodes[0].process().log()];
    for log in logs {
        let variables = [
            format!("CONSOLE={}", console_url(log).await),
            format!("SECURITY_DIR={}", secured.file("").display()),
        ];
        run("secured.js", cluster.scratch.path(), &variables).await;
        let log = log();
        let audited =
            |line: &str| line.contains("administrative change") && line.contains("tenant");
        assert!(log.lines().any(audited), "{log}");
        assert!(!log.contains("tenant-password"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_shows_tiered_storage_and_its_missing_objects() {
    let scratch = Scratch::new();
    let store = scratch.path().display();
    let plan = Cluster::of(1).set("console", "127.0.0.1:0").set("tier.local_time", "1s");
    let cluster = plan.set("tier.url", &format!("file://{store}")).start().await;
    let url = console_url(|| cluster.nodes[0].process().log()).await;
    let variables = [format!("CONSOLE={url}"), format!("STORE={store}")];
    run("tiered.js", cluster.scratch.path(), &variables).await;
    cluster.finish().await;
}

#[test]
fn console_in_chromium_follows_a_leader_kill() {
    // Installed while there is a network.
    let modules = [browser::installed(), Language::Node.installed()];
    let modules = modules.map(|directory| directory.join("node_modules").display().to_string());
    on_loopback_only("console_in_chromium_follows_a_leader_kill", async {
        let plan =
            Cluster::of(3).set("limits.invisible_min", "1s").set("transaction.timeout", "1h");
        let cluster = plan.lay_out().await;
        let nameserver = &cluster.nameservers[0];
        nameserver.process().set_extra(vec!["--console=127.0.0.1:0".into()]);
        nameserver.start();
        cluster.groups[0].start();
        cluster.leader().await;
        let pid = |node: &tests::node::Node| node.process().pid().expect("it runs").to_string();
        let pids: Vec<String> = cluster.nodes.iter().map(|node| pid(node)).collect();
        let variables = [
            format!("CONSOLE={}", console_url(|| nameserver.process().log()).await),
            format!("ACCESS_POINT={}", nameserver.address),
            format!("BROKER_PIDS={}", pids.join(",")),
            format!("NODE_PATH={}", modules.join(":")),
        ];
        run("browser.js", cluster.scratch.path(), &variables).await;
        cluster.no_panics();
    });
}
