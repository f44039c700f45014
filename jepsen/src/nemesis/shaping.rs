//! Bandwidth limits: a token bucket on each node's switch port.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Tools, on_each};
use crate::net::{output, run};

/// What a link carries, in kbit/s.
const RATE: std::ops::Range<u32> = 500..4_000;

/// Whatever these nodes get comes at a low rate from now on.
pub(super) async fn narrow(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<()> {
    let rate = random.random_range(RATE);
    let how = format!("root tbf rate {rate}kbit burst 16kb latency 300ms");
    on_each(tools, places, move |tools, place| {
        run("tc", &format!("qdisc add dev {} {how}", port(tools, place)))
    })
    .await
    .map(drop)
}

pub(super) async fn widen(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    on_each(tools, places, |tools, place| {
        let port = port(tools, place);
        let said = output("tc", &format!("-s qdisc show dev {port}"));
        run("tc", &format!("qdisc del dev {port} root"))?;
        let said = said?;
        let count = held_back(&said).with_context(|| format!("no packets in {said}"))?;
        tools.proofs.add(Class::Bandwidth, count);
        Ok(())
    })
    .await
    .map(drop)
}

fn port(tools: &Tools, place: usize) -> String {
    tools.cluster.switch.port(tools.cluster.machine(place))
}

/// How often a packet had to wait until the link could carry it.
fn held_back(said: &str) -> Option<u64> {
    let mut words = said.split_ascii_whitespace().skip_while(|word| *word != "overlimits").skip(1);
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::held_back;

    #[test]
    fn what_was_held_back_is_counted_by_the_queue() {
        let said = "qdisc tbf 8001: root refcnt 2 rate 1Mbit burst 16Kb lat 300ms\n Sent 9 bytes 1 pkt (dropped 2, overlimits 37 requeues 0)\n backlog 0b 0p requeues 0\n";
        assert_eq!(held_back(said), Some(37));
        assert_eq!(held_back("qdisc noqueue 0"), None);
    }
}
