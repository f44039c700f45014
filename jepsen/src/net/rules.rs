//! Switch rules that drop packets.
//!
//! Drops are silent: connections stay open and connection attempts get no response. The switch
//! counts dropped packets, so a partition without effect can be detected.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv4Addr;
use std::sync::Mutex;

use anyhow::{Context, Result};

use super::tool::{output, run_input};

/// Packets from one machine to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cut {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
    /// How many of a hundred are dropped; all where it is 100.
    pub percent: u8,
}

impl Cut {
    /// Both ways, completely.
    #[must_use]
    pub fn between(one: Ipv4Addr, other: Ipv4Addr) -> [Self; 2] {
        [Self::one_way(one, other), Self::one_way(other, one)]
    }

    /// One way, completely.
    #[must_use]
    pub fn one_way(from: Ipv4Addr, to: Ipv4Addr) -> Self {
        Self { from, to, percent: 100 }
    }
}

/// The rules of the switch, of several faults at a time.
#[derive(Debug, Default)]
pub struct Rules {
    /// By fault, with the counter of what they drop.
    cuts: Mutex<BTreeMap<u64, (String, Vec<Cut>)>>,
}

impl Rules {
    /// The table in which the rules are. What this process sends and gets passes the bridge too.
    pub fn build() -> Result<Self> {
        let mut script = String::from("add table bridge cuts\nadd chain bridge cuts dropped\n");
        for hook in ["forward", "input", "output"] {
            let chain = format!("{{ type filter hook {hook} priority 0; }}");
            writeln!(script, "add chain bridge cuts {hook} {chain}")?;
            writeln!(script, "add rule bridge cuts {hook} jump dropped")?;
        }
        run_input("nft", "-f -", &script)?;
        Ok(Self::default())
    }

    /// Replaces the rules of one fault; all at once. What they drop is counted under `counter`.
    pub fn set(&self, fault: u64, counter: &str, cuts: Vec<Cut>) -> Result<()> {
        let mut all = self.cuts.lock().expect("no holder panics");
        if cuts.is_empty() {
            all.remove(&fault);
        } else {
            all.insert(fault, (counter.to_owned(), cuts));
        }
        let mut script = String::from("flush chain bridge cuts dropped\n");
        for (counter, cuts) in all.values() {
            writeln!(script, "add counter bridge cuts {counter}")?;
            for Cut { from, to, percent } in cuts {
                let which = match percent {
                    100 => String::new(),
                    _ => format!("numgen random mod 100 < {percent} "),
                };
                let link = format!("ip saddr {from} ip daddr {to}");
                writeln!(
                    script,
                    "add rule bridge cuts dropped {link} {which}counter name {counter} drop"
                )?;
            }
        }
        run_input("nft", "-f -", &script).map(drop)
    }

    /// Packets that were dropped so far, by counter.
    pub fn dropped(&self) -> Result<BTreeMap<String, u64>> {
        let said = output("nft", "list counters table bridge cuts")?;
        let counters = said.split("counter ").skip(1).map(|counter| {
            let name = counter.split_ascii_whitespace().next().unwrap_or_default();
            Ok((name.to_owned(), packets(counter)?))
        });
        counters.collect()
    }

    /// Mends everything.
    pub fn clear(&self) -> Result<()> {
        self.cuts.lock().expect("no holder panics").clear();
        run_input("nft", "-f -", "flush chain bridge cuts dropped\n").map(drop)
    }
}

/// What the first counter shows of those that the system lists.
pub fn packets(said: &str) -> Result<u64> {
    let mut words = said.split_ascii_whitespace().skip_while(|word| *word != "packets").skip(1);
    words.next().and_then(|word| word.parse().ok()).with_context(|| format!("no packets in {said}"))
}
