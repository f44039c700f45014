//! Virtual hosts on one switch: a network namespace for each, joined by a bridge.
//!
//! ```text
//!  clients ── bridge ─┬─ node 1
//!   .254       │      ├─ node 2
//!      partitions     └─ node 3
//! ```
//!
//! The process that builds it must have its own network and mount namespaces. The network is then
//! invisible to the rest of the machine, and is removed when the process exits.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};

use super::tool::{run, run_input};

/// The last octet of this process's address.
const LOCAL_MACHINE: u8 = 254;

/// A bridge that connects the machines, each with its own address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Switch {
    network: [u8; 3],
}

impl Switch {
    /// Creates the network `a.b.c.0/24`, with this process at `.254`.
    pub fn build(network: [u8; 3]) -> Result<Self> {
        let switch = Self { network };
        // Named namespaces are files under `/run`. A private tmpfs hides them from other processes.
        std::fs::create_dir_all("/run").context("failed to create /run")?;
        run("mount", "-t tmpfs none /run")?;
        run("ip", "link set lo up")?;
        run("ip", "link add switch type bridge")?;
        run("ip", &format!("addr add {}/24 dev switch", switch.here()))?;
        run("ip", "link set switch up")?;
        Ok(switch)
    }

    /// The address of this process.
    #[must_use]
    pub fn here(self) -> Ipv4Addr {
        self.address(LOCAL_MACHINE)
    }

    /// The address of a machine.
    #[must_use]
    pub fn address(self, machine: u8) -> Ipv4Addr {
        let [a, b, c] = self.network;
        Ipv4Addr::new(a, b, c, machine)
    }

    /// The machine with this address.
    #[must_use]
    pub fn machine(self, address: Ipv4Addr) -> u8 {
        address.octets()[3]
    }

    /// The bridge's end of a machine's veth pair.
    #[must_use]
    pub fn port(self, machine: u8) -> String {
        format!("port{machine}")
    }

    /// Adds a machine.
    pub fn plug_in(self, machine: u8) -> Result<()> {
        let namespace = namespace(machine);
        let address = self.address(machine);
        run("ip", &format!("netns add {namespace}"))?;
        let port = self.port(machine);
        run("ip", &format!("link add {port} type veth peer name eth0 netns {namespace}"))?;
        run("ip", &format!("link set {port} master switch up"))?;
        run("ip", &format!("-n {namespace} addr add {address}/24 dev eth0"))?;
        run("ip", &format!("-n {namespace} link set eth0 up"))?;
        run("ip", &format!("-n {namespace} link set lo up"))
    }

    /// The command prefix that runs a binary on a machine.
    #[must_use]
    pub fn on(self, machine: u8) -> Vec<String> {
        // Not `ip netns exec`, which creates a mount namespace: a disk unmounted here would stay
        // mounted there.
        vec!["nsenter".to_owned(), format!("--net=/run/netns/{}", namespace(machine))]
    }

    /// Runs a command on a machine with this standard input, and returns its output. Arguments are
    /// split at whitespace.
    pub fn run_on(self, machine: u8, command: &str, input: &str) -> Result<String> {
        let prefix = self.on(machine);
        run_input(&prefix[0], &format!("{} {command}", prefix[1..].join(" ")), input)
    }
}

fn namespace(machine: u8) -> String {
    format!("machine-{machine}")
}
