//! Packet duplication: a machine's kernel copies its incoming packets.

use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Class, Indices, Tools, on_each};

/// Duplicates each of these nodes' incoming TCP packets.
pub(super) async fn begin(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    on_each(tools, indices, |tools, index| {
        let to = format!("--gateway {}", tools.cluster.nodes[index].address);
        iptables(tools, index, &format!("-A PREROUTING -i eth0 -p tcp -j TEE {to}")).map(drop)
    })
    .await
}

pub(super) async fn end(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    on_each(tools, indices, |tools, index| {
        let rules = iptables(tools, index, "-L PREROUTING -v -n -x");
        iptables(tools, index, "-F PREROUTING")?;
        let rules = rules?;
        let count = copies(&rules).with_context(|| format!("no TEE rule in {rules}"))?;
        tools.proofs.add(Class::Duplicate, count);
        Ok(())
    })
    .await
}

fn iptables(tools: &Tools, index: usize, arguments: &str) -> Result<String> {
    let command = format!("iptables -w -t mangle {arguments}");
    tools.cluster.switch.run_on(tools.cluster.machine(index), &command, "")
}

/// Parses the number of packets that the rule has duplicated.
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
