//! Delays and reorders packets.
//!
//! ```text
//!   network ─▶ a machine's input ─▶ NFQUEUE ─▶ this process, on that machine ─▶ its sockets
//! ```
//! The kernel queues each packet and waits for a verdict, which is sent when the packet's delay has
//! elapsed. A constant delay preserves order; a random delay reorders packets.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, ErrorKind, Write, stdout};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nfq::{Message, Queue, Verdict};
use rand::RngExt;

use super::Switch;

/// The NFQUEUE number. Each network namespace has its own queues.
const QUEUE: u16 = 7;
/// The queue's capacity. Further packets pass without delay.
const MAX_PACKETS: u32 = 65_536;
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// The helper process prints this once it has bound the queue.
const READY: &str = "holding";
/// The `jepsen` subcommand that runs the helper process.
pub const COMMAND: &str = "hold-packets";

/// The range of packet delays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Late {
    pub least: Duration,
    pub most: Duration,
}

/// Delays a machine's incoming TCP packets until [`Hold::end`].
#[derive(Debug)]
pub struct Hold {
    switch: Switch,
    machine: u8,
    late: Late,
    child: Child,
}

impl Hold {
    /// Starts delaying this machine's incoming packets.
    pub fn begin(switch: Switch, machine: u8, late: Late) -> Result<Self> {
        let prefix = switch.on(machine);
        let mut child = Command::new(&prefix[0])
            .args(&prefix[1..])
            .arg(std::env::current_exe()?)
            .arg(COMMAND)
            .args([late.least, late.most].map(|time| time.as_micros().to_string()))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("failed to start the packet delay process")?;
        let mut line = String::new();
        let output = child.stdout.take().context("standard output is not piped")?;
        BufReader::new(output).read_line(&mut line)?;
        let hold = Self { switch, machine, late, child };
        ensure!(line.trim() == READY, "the packet delay process is not ready: {line:?}");
        hold.rule("-I")?;
        Ok(hold)
    }

    /// Stops delaying, and waits until the queued packets are delivered.
    #[allow(clippy::disallowed_methods, reason = "an empty queue is not observable")]
    pub fn end(self) -> Result<()> {
        self.rule("-D")?;
        sleep(self.late.most + 10 * POLL_INTERVAL);
        Ok(())
    }

    /// Inserts or deletes the rule that queues packets. They bypass the queue if the helper process
    /// has exited.
    fn rule(&self, action: &str) -> Result<()> {
        let to = format!("-j NFQUEUE --queue-num {QUEUE} --queue-bypass");
        let command = format!("iptables -w {action} INPUT -i eth0 -p tcp {to}");
        self.switch.run_on(self.machine, &command, "").map(drop)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The helper process: delays the packets in this network namespace's queue. Returns only on error.
#[allow(clippy::disallowed_methods, reason = "the sleep implements the delay")]
pub fn hold(late: Late) -> Result<()> {
    let mut queue = Queue::open().context("open the packet queue")?;
    queue.bind(QUEUE).context("bind the packet queue")?;
    // Payloads are not needed.
    queue.set_copy_range(QUEUE, 0)?;
    queue.set_recv_gso(QUEUE, true)?;
    queue.set_fail_open(QUEUE, true)?;
    queue.set_queue_max_len(QUEUE, MAX_PACKETS)?;
    queue.set_nonblocking(true);
    writeln!(stdout(), "{READY}")?;
    let mut random = rand::rng();
    // Ordered by release time, then by arrival.
    let mut held: BTreeMap<(Instant, u64), Message> = BTreeMap::new();
    for count in 0.. {
        match queue.recv() {
            Ok(packet) => {
                let wait = random.random_range(late.least..=late.most);
                held.insert((Instant::now() + wait, count), packet);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => sleep(POLL_INTERVAL),
            Err(error) => return Err(error).context("read the packet queue"),
        }
        while let Some(next) = held.first_entry()
            && next.key().0 <= Instant::now()
        {
            let mut packet = next.remove();
            packet.set_verdict(Verdict::Accept);
            queue.verdict(packet).context("release a packet")?;
        }
    }
    Ok(())
}
