//! Bandwidth limits: a token bucket on each node's switch port.

use std::sync::Arc;

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Indices, Tools, on_each};
use crate::net::{output, run};

/// The range of the bandwidth limit, in kbit/s.
const RATE: std::ops::Range<u32> = 500..4_000;

/// Limits these nodes' incoming bandwidth.
pub(super) async fn limit(
    tools: &Arc<Tools>,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<()> {
    let rate = random.random_range(RATE);
    let qdisc = format!("root tbf rate {rate}kbit burst 16kb latency 300ms");
    on_each(tools, indices, move |tools, index| {
        run("tc", &format!("qdisc add dev {} {qdisc}", port(tools, index)))
    })
    .await
}

pub(super) async fn heal(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    on_each(tools, indices, |tools, index| {
        let port = port(tools, index);
        let stats = output("tc", &format!("-s qdisc show dev {port}"));
        run("tc", &format!("qdisc del dev {port} root"))?;
        let stats = stats?;
        let count =
            overlimits(&stats).with_context(|| format!("no overlimits counter in {stats}"))?;
        tools.proofs.add(Class::Bandwidth, count);
        Ok(())
    })
    .await
}

fn port(tools: &Tools, index: usize) -> String {
    tools.cluster.switch.port(tools.cluster.machine(index))
}

/// Parses how often the token bucket delayed a packet.
fn overlimits(stats: &str) -> Option<u64> {
    let mut words = stats.split_ascii_whitespace().skip_while(|word| *word != "overlimits").skip(1);
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::overlimits;

    #[test]
    fn overlimits_are_parsed_from_the_qdisc_stats() {
        let stats = "qdisc tbf 8001: root refcnt 2 rate 1Mbit burst 16Kb lat 300ms\n Sent 9 bytes 1 pkt (dropped 2, overlimits 37 requeues 0)\n backlog 0b 0p requeues 0\n";
        assert_eq!(overlimits(stats), Some(37));
        assert_eq!(overlimits("qdisc noqueue 0"), None);
    }
}
