//! Packet delay and reordering.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Class, Effect, Held, Tools};
use crate::net::{Hold, Late};

/// How long packets are delayed, in ms: below what an election waits for, so that the group goes on
/// with a member that is merely far away.
const DELAY_MS: std::ops::Range<u64> = 20..150;
/// Those that overtake each other wait for anything between these, in ms.
const APART_MS: (u64, std::ops::Range<u64>) = (2, 10..60);
/// How long a connection may take to come about.
const PATIENCE: Duration = Duration::from_secs(3);
/// What the system calls packets that came before others that were sent earlier.
const OVERTOOK: &str = "TCPOFOQueue";

/// Whatever these nodes get comes late; measured, so that it is known to.
pub(super) async fn hold(
    tools: &Arc<Tools>,
    fault: u64,
    class: Class,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<Effect> {
    let late = match class {
        Class::Reorder => {
            let (least, most) = APART_MS;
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
    let (with, on) = (Arc::clone(tools), places.clone());
    let begun = tokio::task::spawn_blocking(move || {
        for place in on {
            let (switch, machine) = (with.cluster.switch, with.cluster.machine(place));
            let before = overtaken(&with, place)?;
            let hold = Hold::begin(switch, machine, late)?;
            let mut held = with.holds.0.lock().expect("no holder panics");
            held.entry(fault).or_default().push(Held { hold, place, before });
        }
        Ok::<_, anyhow::Error>(())
    });
    begun.await??;
    let mut longest = Duration::ZERO;
    for place in places {
        let took = round_trip(tools.cluster.nodes[*place].client).await?;
        ensure!(
            late.least <= took,
            "packets are to come {late:?}, and took {took:?} there and back"
        );
        longest = longest.max(took);
    }
    let round_trip_ms = u64::try_from(longest.as_millis())?;
    Ok(Effect { round_trip_ms: Some(round_trip_ms), ..Effect::default() })
}

/// Everything comes as it is sent again.
pub(super) async fn let_go(tools: &Arc<Tools>, fault: u64) -> Result<()> {
    let tools = Arc::clone(tools);
    tokio::task::spawn_blocking(move || {
        let held = tools.holds.0.lock().expect("no holder panics").remove(&fault);
        for Held { hold, place, before } in held.into_iter().flatten() {
            hold.end()?;
            let more = overtaken(&tools, place)?.saturating_sub(before);
            tools.proofs.add(Class::Reorder, more);
        }
        Ok(())
    })
    .await?
}

/// How long a connection takes to come about, which is the time there and back. One that is refused
/// went as far.
async fn round_trip(to: SocketAddr) -> Result<Duration> {
    let began = Instant::now();
    // Either answer will do.
    let _ = timeout(PATIENCE, TcpStream::connect(to)).await.context("nothing comes through")?;
    Ok(began.elapsed())
}

/// How many packets have overtaken others on their way to a node, since its machine is there.
fn overtaken(tools: &Tools, place: usize) -> Result<u64> {
    let machine = tools.cluster.machine(place);
    let table = tools.cluster.switch.run_on(machine, "cat /proc/self/net/netstat", "")?;
    counter(&table, OVERTOOK).with_context(|| format!("no {OVERTOOK} in the system's counters"))
}

/// A counter of a table that has a line of names above each line of figures.
fn counter(table: &str, wanted: &str) -> Option<u64> {
    let lines: Vec<&str> = table.lines().collect();
    lines.chunks_exact(2).find_map(|pair| {
        let place = pair[0].split_whitespace().position(|name| name == wanted)?;
        pair[1].split_whitespace().nth(place)?.parse().ok()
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
