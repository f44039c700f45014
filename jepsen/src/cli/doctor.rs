//! `jepsen doctor`: reports which faults this machine can inject.
//!
//! Each capability is probed by using it: creating a namespace, adding a rule in it, or creating a
//! file system and mounting it in a private namespace. Probes are confined to those namespaces or a
//! temporary directory, and leave nothing behind.

use std::fs::{self, OpenOptions};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;
use serde::Serialize;

use crate::db::Memory;

const PROBE_TIMEOUT_S: &str = "10";

/// A machine capability that faults require.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ability {
    pub name: &'static str,
    /// The faults that depend on it.
    pub faults: &'static str,
    pub able: bool,
    /// The probe's result or error.
    pub detail: String,
}

/// A shell script that succeeds if the capability is available.
struct Probe {
    name: &'static str,
    faults: &'static str,
    script: &'static str,
}

const PROBES: &[Probe] = &[
    Probe {
        name: "network name spaces",
        faults: "partitions between nodes",
        script: "unshare -n ip link set lo up",
    },
    Probe {
        name: "network name spaces without root",
        faults: "the same, for unprivileged users",
        script: "unshare -Urnm ip link set lo up",
    },
    Probe {
        name: "virtual cables",
        faults: "an address per node",
        script: "unshare -n sh -ec 'ip link add one type veth peer name two; ip link set one up'",
    },
    Probe {
        name: "nftables",
        faults: "partitions, one-way cuts, loss",
        script: "unshare -n sh -ec 'for f in inet bridge; do nft add table $f t; nft add chain $f t c \"{ type filter hook input priority 0; }\"; nft add rule $f t c ip saddr 10.77.0.2 drop; done'",
    },
    Probe {
        name: "packet queues",
        faults: "delayed, duplicated and reordered packets",
        script: "unshare -n sh -ec 'ip link set lo up; iptables -A INPUT -j NFQUEUE --queue-num 7 --queue-bypass; iptables -t mangle -A PREROUTING -p tcp -j TEE --gateway 127.0.0.1'",
    },
    Probe {
        name: "traffic control",
        faults: "bandwidth limits",
        script: "unshare -n sh -ec 'ip link add one type veth peer name two; tc qdisc add dev one root tbf rate 1mbit burst 16kb latency 300ms'",
    },
    Probe {
        name: "loop devices",
        faults: "power loss, a full disk, a frozen disk",
        script: "unshare -m sh -ec 'd=$(mktemp -d); trap \"umount $d/m 2>/dev/null; rm -rf $d\" EXIT; truncate -s 8M $d/i; mkfs.ext4 -q $d/i; mkdir $d/m; mount -o loop $d/i $d/m; touch $d/m/f'",
    },
    Probe {
        name: "FUSE",
        faults: "power loss that tears and reorders writes",
        // The mount has no server, so it must not be accessed. It disappears with the namespace.
        script: "d=$(mktemp -d); trap 'rmdir $d' EXIT; unshare -m sh -ec \"exec 3<>/dev/fuse; mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 torn $d\"",
    },
    Probe {
        name: "libfaketime",
        faults: "wall clocks that jump and drift",
        script: "d=$(mktemp -d); trap 'rm -rf $d' EXIT; test \"$(faketime -f '@2001-02-03 04:05:06' date +%Y)\" = 2001",
    },
];

/// Probes all capabilities.
#[must_use]
pub fn abilities() -> Vec<Ability> {
    let root = rustix::process::geteuid().is_root();
    let mut all = vec![Ability {
        name: "root",
        faults: "full support for the faults below",
        able: root,
        detail: if root { "yes" } else { "some faults need it" }.into(),
    }];
    all.push(signals());
    all.extend(PROBES.iter().map(|probe| {
        let (able, detail) = run_probe(probe.script);
        Ability { name: probe.name, faults: probe.faults, able, detail }
    }));
    all.push(memory());
    all
}

/// Creates and removes a cgroup.
fn memory() -> Ability {
    let name = format!("rj-doctor-{}", std::process::id());
    let result = Memory::create(&name).and_then(|group| group.relieve());
    let result = result.and(Memory::remove_all(&name));
    let detail = result.as_ref().map_or_else(|error| format!("{error:#}"), |()| "tried".into());
    Ability { name: "control groups", faults: "memory pressure", able: result.is_ok(), detail }
}

fn signals() -> Ability {
    let able = Path::new("/proc/self/stat").exists();
    let detail = if able { "yes" } else { "/proc is not mounted" }.into();
    Ability { name: "processes", faults: "kills, pauses, restarts", able, detail }
}

fn run_probe(script: &str) -> (bool, String) {
    // An unprivileged user's runs execute as root in a user namespace, so the probes do too.
    let inside: &[&str] =
        if rustix::process::geteuid().is_root() { &[] } else { &["unshare", "-Urnm"] };
    let result = Command::new("timeout")
        .args(["-k", "1", PROBE_TIMEOUT_S])
        .args(inside)
        .args(["sh", "-ec", script])
        .stdin(Stdio::null())
        .output();
    match result {
        Ok(output) if output.status.success() => (true, "tried".into()),
        Ok(output) => {
            let stderr_text = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
            (false, if stderr_text.is_empty() { format!("{}", output.status) } else { stderr_text })
        }
        Err(error) => (false, format!("timeout: {error}")),
    }
}

/// The machine properties that a run's measurements depend on.
#[derive(Serialize)]
struct Machine {
    cores: usize,
    memory_mib: u64,
    kernel: String,
    /// Whether `/dev/shm` is writable. Runs that must be fast keep their disks there.
    shared_memory: bool,
}

fn machine() -> Machine {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")).unwrap_or_default();
    let kib: u64 = kib.trim().trim_end_matches(" kB").parse().unwrap_or(0);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let probe = format!("/dev/shm/jepsen-doctor-{}", std::process::id());
    let shared = OpenOptions::new().create_new(true).write(true).open(&probe).is_ok();
    if shared {
        // This process has just created it.
        let _ = fs::remove_file(&probe);
    }
    Machine {
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        memory_mib: kib / 1024,
        kernel: kernel.trim().to_owned(),
        shared_memory: shared,
    }
}

/// Removes the directories of runs whose process has exited. Their child processes, networks and
/// mounts ended with it.
pub(super) fn clean(disks: &Path) -> Result<u8> {
    let stale = crate::run::stale(disks)?;
    for path in &stale {
        // The names of its cgroups start with the directory's.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        Memory::remove_all(&format!("{name}-"))?;
        fs::remove_dir_all(path)?;
        println!("removed {}", path.display());
    }
    println!("{} removed", stale.len());
    Ok(0)
}

pub(super) fn run(json: bool) -> Result<u8> {
    let machine = machine();
    let abilities = abilities();
    if json {
        let all = serde_json::json!({"machine": machine, "abilities": abilities});
        println!("{}", serde_json::to_string_pretty(&all)?);
        return Ok(0);
    }
    let Machine { cores, memory_mib, kernel, shared_memory } = machine;
    let shared = if shared_memory { "" } else { ", /dev/shm is not writable" };
    println!("{cores} cores, {memory_mib} MiB, kernel {kernel}{shared}");
    for ability in abilities {
        let able = if ability.able { "yes" } else { "no " };
        println!("{able} {:33} {}", ability.name, ability.faults);
        if !ability.able {
            println!("    {}", ability.detail);
        }
    }
    Ok(0)
}
