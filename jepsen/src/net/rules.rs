//! Switch rules that drop packets.
//!
//! Drops are silent: connections stay open and connection attempts get no response. The switch
//! counts dropped packets, so a partition without effect can be detected.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use parking_lot::Mutex;

use super::tool::{output, run_input};

/// A rule that drops packets from one machine to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cut {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
    /// The percentage of packets dropped.
    pub percent: u8,
}

impl Cut {
    /// Drops all packets in both directions.
    #[must_use]
    pub fn between(one: Ipv4Addr, other: Ipv4Addr) -> [Self; 2] {
        [Self::one_way(one, other), Self::one_way(other, one)]
    }

    /// Drops all packets in one direction.
    #[must_use]
    pub fn one_way(from: Ipv4Addr, to: Ipv4Addr) -> Self {
        Self { from, to, percent: 100 }
    }
}

/// The switch's drop rules, for any number of concurrent faults.
#[derive(Debug, Default)]
pub struct Rules {
    /// By fault id: the name of its counter, and its rules.
    cuts: Mutex<BTreeMap<u64, (String, Vec<Cut>)>>,
}

impl Rules {
    /// Creates the nftables table. It also filters this process's own traffic on the bridge.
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

    /// Atomically replaces the rules of one fault. Dropped packets are counted under `counter`.
    pub fn set(&self, fault: u64, counter: &str, cuts: Vec<Cut>) -> Result<()> {
        let mut all = self.cuts.lock();
        if cuts.is_empty() {
            all.remove(&fault);
        } else {
            all.insert(fault, (counter.to_owned(), cuts));
        }
        let mut script = String::from("flush chain bridge cuts dropped\n");
        for (counter, cuts) in all.values() {
            writeln!(script, "add counter bridge cuts {counter}")?;
            for Cut { from, to, percent } in cuts {
                let sampling = match percent {
                    100 => String::new(),
                    _ => format!("numgen random mod 100 < {percent} "),
                };
                let link = format!("ip saddr {from} ip daddr {to}");
                writeln!(
                    script,
                    "add rule bridge cuts dropped {link} {sampling}counter name {counter} drop"
                )?;
            }
        }
        run_input("nft", "-f -", &script).map(drop)
    }

    /// Packets that were dropped so far, by counter.
    pub fn dropped(&self) -> Result<BTreeMap<String, u64>> {
        let listing = output("nft", "list counters table bridge cuts")?;
        let counters = listing.split("counter ").skip(1).map(|counter| {
            let name = counter.split_ascii_whitespace().next().unwrap_or_default();
            Ok((name.to_owned(), packets(counter)?))
        });
        counters.collect()
    }

    /// Removes all rules.
    pub fn clear(&self) -> Result<()> {
        self.cuts.lock().clear();
        run_input("nft", "-f -", "flush chain bridge cuts dropped\n").map(drop)
    }
}

/// The packet count of the first counter in an `nft` listing.
pub fn packets(listing: &str) -> Result<u64> {
    let mut words = listing.split_ascii_whitespace().skip_while(|word| *word != "packets").skip(1);
    words
        .next()
        .and_then(|word| word.parse().ok())
        .with_context(|| format!("no packet count in {listing}"))
}
