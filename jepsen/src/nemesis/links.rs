//! Network partitions, packet loss and connection resets.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Indices, Tools, on_each};
use crate::net::{Cut, packets};

/// Rejects all of a machine's incoming TCP packets with a reset.
const RESETS: &str = "table inet resets {
  chain answers {
    type filter hook input priority 0
    iifname eth0 meta l4proto tcp counter reject with tcp reset
  }
}
";
/// The range of packet loss, in percent.
const LOSS: std::ops::Range<u8> = 5..31;

/// Installs all cuts of a class atomically.
pub(super) async fn cut(
    tools: &Arc<Tools>,
    fault: u64,
    class: Class,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<()> {
    let nodes: Vec<Ipv4Addr> = tools.cluster.nodes.iter().map(|node| node.address).collect();
    let percent = random.random_range(LOSS);
    let cuts = cuts(class, &nodes, indices, tools.cluster.switch.here(), percent);
    set(tools, fault, Some(class), cuts).await
}

pub(super) async fn isolate_nameservers(
    tools: &Arc<Tools>,
    fault: u64,
    nameservers: &Indices,
) -> Result<()> {
    let cluster = &tools.cluster;
    let addresses = nameservers.iter().map(|index| cluster.nameservers[*index].address);
    let brokers = |server| cluster.nodes.iter().flat_map(move |n| Cut::between(server, n.address));
    set(tools, fault, Some(Class::NsPart), addresses.flat_map(brokers).collect()).await
}

pub(super) async fn heal(tools: &Arc<Tools>, fault: u64) -> Result<()> {
    set(tools, fault, None, Vec::new()).await
}

async fn set(tools: &Arc<Tools>, fault: u64, class: Option<Class>, cuts: Vec<Cut>) -> Result<()> {
    let tools = Arc::clone(tools);
    let counter = class.and_then(Class::proof).unwrap_or_default();
    tokio::task::spawn_blocking(move || tools.rules.set(fault, &counter, cuts)).await?
}

fn cuts(
    class: Class,
    nodes: &[Ipv4Addr],
    indices: &Indices,
    clients: Ipv4Addr,
    percent: u8,
) -> Vec<Cut> {
    let count = nodes.len();
    let pairs = (0..count).flat_map(|one| (one + 1..count).map(move |other| (one, other)));
    let both = |(one, other): (usize, usize)| Cut::between(nodes[one], nodes[other]);
    let inside = |index: usize| indices.contains(&index);
    match class {
        Class::PartClients => {
            indices.iter().flat_map(|index| Cut::between(nodes[*index], clients)).collect()
        }
        Class::PartOneWay => {
            let others = |from: usize| (0..count).filter(move |to| *to != from);
            let from = indices.iter().copied();
            from.flat_map(|from| others(from).map(move |to| (from, to)))
                .map(|(from, to)| Cut::one_way(nodes[from], nodes[to]))
                .collect()
        }
        // Only neighbours in the ring stay connected.
        Class::PartRing => pairs
            .filter(|(one, other)| other - one != 1 && other - one != count - 1)
            .flat_map(both)
            .collect(),
        // The middle node reaches all others.
        Class::PartBridge => {
            let middle = count / 2;
            pairs.filter(|(one, other)| *one < middle && middle < *other).flat_map(both).collect()
        }
        Class::Loss => pairs.flat_map(both).map(|cut| Cut { percent, ..cut }).collect(),
        // The victims are on one side, and all other nodes on the other.
        _ => pairs.filter(|(one, other)| inside(*one) != inside(*other)).flat_map(both).collect(),
    }
}

/// Resets the nodes' incoming TCP connections for `lasts_ms`.
pub(super) async fn reset(tools: &Arc<Tools>, indices: &Indices, lasts_ms: u64) -> Result<()> {
    let nft = |tools: &Tools, index: usize, arguments: &str, script: &str| {
        let cluster = &tools.cluster;
        cluster.switch.run_on(cluster.machine(index), &format!("nft {arguments}"), script)
    };
    let _: Vec<_> =
        on_each(tools, indices, move |tools, index| nft(tools, index, "-f -", RESETS)).await?;
    tokio::time::sleep(Duration::from_millis(lasts_ms)).await;
    on_each(tools, indices, move |tools, index| {
        let listing = nft(tools, index, "list table inet resets", "");
        nft(tools, index, "delete table inet resets", "")?;
        tools.proofs.add(Class::Reset, packets(&listing?)?);
        Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes() -> Vec<Ipv4Addr> {
        (1..=5).map(|last| Ipv4Addr::new(10, 77, 0, last)).collect()
    }

    fn reaches(cuts: &[Cut], from: usize, to: usize) -> bool {
        let nodes = nodes();
        !cuts.iter().any(|cut| cut.from == nodes[from] && cut.to == nodes[to])
    }

    fn of(class: Class, indices: &[usize]) -> Vec<Cut> {
        let indices = indices.iter().copied().collect();
        cuts(class, &nodes(), &indices, Ipv4Addr::new(10, 77, 0, 254), 20)
    }

    #[test]
    fn partitions_separate_the_intended_nodes() {
        let leader = of(Class::PartLeader, &[1]);
        assert!(!reaches(&leader, 1, 0) && !reaches(&leader, 3, 1) && reaches(&leader, 0, 2));
        let halves = of(Class::PartHalves, &[0, 4]);
        assert!(reaches(&halves, 0, 4) && reaches(&halves, 1, 3) && !reaches(&halves, 4, 1));
        let one_way = of(Class::PartOneWay, &[2]);
        assert!(!reaches(&one_way, 2, 0) && reaches(&one_way, 0, 2));
    }

    #[test]
    fn in_a_ring_and_over_a_bridge_each_sees_a_majority() {
        let ring = of(Class::PartRing, &[]);
        let bridge = of(Class::PartBridge, &[]);
        for from in 0..5 {
            let sees = |cuts: &[Cut]| (0..5).filter(|to| reaches(cuts, from, *to)).count();
            assert_eq!(sees(&ring), 3);
            assert_eq!(sees(&bridge), if from == 2 { 5 } else { 3 });
        }
        assert!(!reaches(&bridge, 0, 3) && reaches(&bridge, 0, 2));
    }
}
