//! A private network for one test: each node in its own network namespace, with links between them
//! that can be cut.
//!
//! The test, its clients and the NameServers are one host on the switch, and each node is another.
//! The switch drops the packets of a cut link silently: connections stay open, and new ones get no
//! response. The network is invisible to the rest of the machine, and disappears when the test's
//! process exits.

use std::future::Future;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::Arc;

use jepsen::net::{Cut, Rules, Switch, unshare_arguments};
use parking_lot::Mutex;

use crate::slots::alone;

/// Set in the process that has the network.
const INSIDE: &str = "MQTEST_IN_NETWORK";
/// The subnet of all hosts.
const NETWORK: [u8; 3] = [10, 99, 0];

/// The network of the running test.
#[derive(Debug, Clone)]
pub struct Network {
    switch: Switch,
    rules: Arc<Rules>,
    cuts: Arc<Mutex<Vec<Cut>>>,
}

/// Runs `body` in a private network. `test` is the name of the calling test, with its modules.
///
/// A process with several threads cannot change its namespace. So the test binary is started again
/// for this test alone, and its exit status decides the test.
///
/// # Panics
/// When the test fails, or the machine allows no namespaces.
pub fn in_own_network<F: Future<Output = ()>>(test: &str, body: impl FnOnce(Network) -> F) {
    on_loopback_only(test, async { body(Network::build()).await });
}

/// The same in a network namespace that has nothing but loopback.
///
/// # Panics
/// As [`in_own_network`].
pub fn on_loopback_only(test: &str, body: impl Future<Output = ()>) {
    if std::env::var_os(INSIDE).is_none() {
        // A wrong name would run no test, and pass.
        let thread = std::thread::current();
        assert!(thread.name().is_some_and(|name| name == test || name == "main"), "not {test}");
        return run_inside(test);
    }
    jepsen::net::run("ip", "link set lo up").expect("loopback (package iproute2)");
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.expect("a runtime").block_on(body);
}

fn run_inside(test: &str) {
    let _alone = futures::executor::block_on(alone());
    let status = Command::new("unshare")
        .args(unshare_arguments())
        .arg(std::env::current_exe().expect("the path of the test binary"))
        .args([test, "--exact", "--include-ignored", "--nocapture", "--test-threads=1"])
        .env(INSIDE, "1")
        .stdin(Stdio::null())
        .status();
    match status {
        Ok(status) => assert!(status.success(), "{test}: {status}"),
        Err(error) => panic!("failed to run unshare (package util-linux): {error}"),
    }
}

impl Network {
    fn build() -> Self {
        let switch = Switch::build(NETWORK).expect("a network (packages iproute2, mount)");
        let rules = Rules::build().expect("rules (package nftables)");
        Self { switch, rules: Arc::new(rules), cuts: Arc::default() }
    }

    /// The address of the test, its clients and the NameServers.
    #[must_use]
    pub fn test(&self) -> Ipv4Addr {
        self.switch.here()
    }

    /// The address of a node.
    #[must_use]
    pub fn address(&self, node: u64) -> Ipv4Addr {
        self.switch.address(machine(node))
    }

    /// Creates a node's network namespace, and connects it to the switch.
    ///
    /// # Panics
    /// If the system tool fails.
    pub fn add(&self, node: u64) {
        self.switch.plug_in(machine(node)).expect("a network namespace");
    }

    /// The command prefix that runs a binary on a node's machine.
    #[must_use]
    pub fn on(&self, node: u64) -> Vec<String> {
        self.switch.on(machine(node))
    }

    /// Cuts the link between two nodes. The test reaches both.
    ///
    /// # Panics
    /// If the system tool fails.
    pub fn cut(&self, one: u64, other: u64) {
        let mut cuts = self.cuts.lock();
        cuts.extend(Cut::between(self.address(one), self.address(other)));
        self.rules.set(0, "cut", cuts.clone()).expect("a drop rule");
    }

    /// Restores all links.
    ///
    /// # Panics
    /// If the system tool fails.
    pub fn mend(&self) {
        self.cuts.lock().clear();
        self.rules.clear().expect("the drop rules are removed");
    }
}

/// The number of a node's machine is the node's id.
fn machine(node: u64) -> u8 {
    u8::try_from(node).ok().filter(|n| (1..100).contains(n)).expect("few nodes")
}
