//! Packet delay and reordering.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ActiveDelay, Class, Effect, Indices, Tools};
use crate::net::{Hold, Late};

/// The packet delay, in ms. It is below the election timeout, so the node is merely slow.
const DELAY_MS: std::ops::Range<u64> = 20..150;
/// The minimum delay of reordered packets, and the range of their maximum delay, in ms.
const REORDER_MS: (u64, std::ops::Range<u64>) = (2, 10..60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The kernel's counter of out-of-order packets.
const OUT_OF_ORDER: &str = "TCPOFOQueue";

/// Delays these nodes' incoming packets, and verifies the delay by measuring it.
pub(super) async fn hold(
    tools: &Arc<Tools>,
    fault: u64,
    class: Class,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<Effect> {
    let late = match class {
        Class::Reorder => {
            let (least, most) = REORDER_MS;
            Late {
                least: Duration::from_millis(least),
                most: Duration::from_millis(random.random_range(most)),
            }
        }
        _ => {
            let delay = Duration::from_millis(random.random_range(DELAY_MS));
            Late { least: delay, most: delay }
        }
    };
    let with = Arc::clone(tools);
    let on = indices.clone();
    let begun = tokio::task::spawn_blocking(move || {
        for index in on {
            let switch = with.cluster.switch;
            let machine = with.cluster.machine(index);
            let before = out_of_order_packets(&with, index)?;
            let hold = Hold::begin(switch, machine, late)?;
            let mut held = with.holds.0.lock();
            held.entry(fault).or_default().push(ActiveDelay { hold, index, before });
        }
        Ok::<_, anyhow::Error>(())
    });
    begun.await??;
    let mut longest = Duration::ZERO;
    for index in indices {
        let took = round_trip(tools.cluster.nodes[*index].client).await?;
        ensure!(
            late.least <= took,
            "the packet delay should be {late:?}, but the round trip took {took:?}"
        );
        longest = longest.max(took);
    }
    let round_trip_ms = u64::try_from(longest.as_millis())?;
    Ok(Effect { round_trip_ms: Some(round_trip_ms), ..Effect::default() })
}

/// Removes the delay, and counts the reordered packets.
pub(super) async fn heal(tools: &Arc<Tools>, fault: u64) -> Result<()> {
    let tools = Arc::clone(tools);
    tokio::task::spawn_blocking(move || {
        let held = tools.holds.0.lock().remove(&fault);
        for ActiveDelay { hold, index, before } in held.into_iter().flatten() {
            hold.end()?;
            let more = out_of_order_packets(&tools, index)?.saturating_sub(before);
            tools.proofs.add(Class::Reorder, more);
        }
        Ok(())
    })
    .await?
}

/// Measures the round-trip time by connecting. A refused connection takes a round trip too.
async fn round_trip(to: SocketAddr) -> Result<Duration> {
    let began = Instant::now();
    let _ = timeout(CONNECT_TIMEOUT, TcpStream::connect(to))
        .await
        .context("the connection timed out")?;
    Ok(began.elapsed())
}

/// The number of out-of-order packets that a node's machine has received in total.
fn out_of_order_packets(tools: &Tools, index: usize) -> Result<u64> {
    let machine = tools.cluster.machine(index);
    let table = tools.cluster.switch.run_on(machine, "cat /proc/self/net/netstat", "")?;
    counter(&table, OUT_OF_ORDER).with_context(|| format!("no {OUT_OF_ORDER} in /proc/net/netstat"))
}

/// Reads a counter from a table in which each line of values follows a line of names.
fn counter(table: &str, wanted: &str) -> Option<u64> {
    let lines: Vec<&str> = table.lines().collect();
    lines.as_chunks::<2>().0.iter().find_map(|pair| {
        let column = pair[0].split_whitespace().position(|name| name == wanted)?;
        pair[1].split_whitespace().nth(column)?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::counter;

    #[test]
    fn counters_are_found_by_their_names() {
        let table = "TcpExt: SyncookiesSent TCPOFOQueue\nTcpExt: 3 14\nIpExt: InOctets\nIpExt: 9\n";
        assert_eq!(counter(table, "TCPOFOQueue"), Some(14));
        assert_eq!(counter(table, "InOctets"), Some(9));
        assert_eq!(counter(table, "Nothing"), None);
    }
}
