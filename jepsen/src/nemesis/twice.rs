//! Packet duplication: a machine's kernel copies its incoming packets.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Class, Tools, on_each};

/// Whatever these nodes get by TCP comes once more, right behind itself.
pub(super) async fn begin(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    on_each(tools, places, |tools, place| {
        let to = format!("--gateway {}", tools.cluster.nodes[place].address);
        iptables(tools, place, &format!("-A PREROUTING -i eth0 -p tcp -j TEE {to}"))
    })
    .await
    .map(drop)
}

pub(super) async fn end(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    on_each(tools, places, |tools, place| {
        let rules = iptables(tools, place, "-L PREROUTING -v -n -x");
        iptables(tools, place, "-F PREROUTING")?;
        let rules = rules?;
        let count = copies(&rules).with_context(|| format!("no copies in {rules}"))?;
        tools.proofs.add(Class::Duplicate, count);
        Ok(())
    })
    .await
    .map(drop)
}

fn iptables(tools: &Tools, place: usize, what: &str) -> Result<String> {
    let command = format!("iptables -w -t mangle {what}");
    tools.cluster.switch.run_on(tools.cluster.machine(place), &command, "")
}

/// How many packets the rule has copied.
fn copies(rules: &str) -> Option<u64> {
    let rule = rules.lines().find(|line| line.contains(" TEE "))?;
    rule.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::copies;

    #[test]
    fn copies_are_counted_by_the_rule() {
        let rules = "Chain PREROUTING (policy ACCEPT 9 packets, 9 bytes)\n    pkts      bytes target\n     206    30720 TEE        6    --  eth0\n";
        assert_eq!(copies(rules), Some(206));
        assert_eq!(copies("Chain PREROUTING"), None);
    }
}
