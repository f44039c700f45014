//! Delays and reorders packets.
//!
//! ```text
//!   network ─▶ a machine's input ─▶ queue ─▶ this process, on that machine ─▶ its sockets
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

/// The number of the queue; each machine has queues of its own.
const QUEUE: u16 = 7;
/// Packets that are held at a time. More than these pass at once.
const PACKETS: u32 = 65_536;
/// Between two looks at the queue.
const LOOK: Duration = Duration::from_micros(500);
/// What the program says once packets are held.
const READY: &str = "holding";
/// The command of this program that holds packets.
pub const COMMAND: &str = "hold-packets";

/// How long packets are held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Late {
    pub least: Duration,
    pub most: Duration,
}

/// What a machine gets by TCP is held, until this is ended.
#[derive(Debug)]
pub struct Hold {
    switch: Switch,
    machine: u8,
    late: Late,
    program: Child,
}

impl Hold {
    /// Holds what this machine gets from now on.
    pub fn begin(switch: Switch, machine: u8, late: Late) -> Result<Self> {
        let on = switch.on(machine);
        let mut program = Command::new(&on[0])
            .args(&on[1..])
            .arg(std::env::current_exe()?)
            .arg(COMMAND)
            .args([late.least, late.most].map(|time| time.as_micros().to_string()))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("this program, once more")?;
        let mut said = String::new();
        let output = program.stdout.take().context("it was piped")?;
        BufReader::new(output).read_line(&mut said)?;
        let hold = Self { switch, machine, late, program };
        ensure!(said.trim() == READY, "packets cannot be held: {said:?}");
        hold.rule("-I")?;
        Ok(hold)
    }

    /// Lets everything through again, first of all what is held.
    #[allow(clippy::disallowed_methods, reason = "nobody tells when the last packet has gone on")]
    pub fn end(self) -> Result<()> {
        self.rule("-D")?;
        sleep(self.late.most + 10 * LOOK);
        Ok(())
    }

    /// Adds or removes the rule that leads packets into the queue. Whoever reads it may be gone:
    /// then they pass.
    fn rule(&self, action: &str) -> Result<()> {
        let to = format!("-j NFQUEUE --queue-num {QUEUE} --queue-bypass");
        let command = format!("iptables -w {action} INPUT -i eth0 -p tcp {to}");
        self.switch.run_on(self.machine, &command, "").map(drop)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

/// Holds what comes into the queue of the machine that this runs on. Never returns but with an
/// error.
#[allow(clippy::disallowed_methods, reason = "time itself is what packets wait for")]
pub fn hold(late: Late) -> Result<()> {
    let mut queue = Queue::open().context("open the packet queue")?;
    queue.bind(QUEUE).context("bind the packet queue")?;
    // What is in them does not matter here.
    queue.set_copy_range(QUEUE, 0)?;
    queue.set_recv_gso(QUEUE, true)?;
    queue.set_fail_open(QUEUE, true)?;
    queue.set_queue_max_len(QUEUE, PACKETS)?;
    queue.set_nonblocking(true);
    writeln!(stdout(), "{READY}")?;
    let mut random = rand::rng();
    // By the time at which each may go on, and then as they came.
    let mut held: BTreeMap<(Instant, u64), Message> = BTreeMap::new();
    for count in 0.. {
        match queue.recv() {
            Ok(packet) => {
                let wait = random.random_range(late.least..=late.most);
                held.insert((Instant::now() + wait, count), packet);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => sleep(LOOK),
            Err(error) => return Err(error).context("read the packet queue"),
        }
        while let Some(next) = held.first_entry()
            && next.key().0 <= Instant::now()
        {
            let mut packet = next.remove();
            packet.set_verdict(Verdict::Accept);
            queue.verdict(packet).context("let a packet go on")?;
        }
    }
    Ok(())
}
