//! The cost of durability: sends with synchronous and with asynchronous flush.

use anyhow::Result;
use tests::Cluster;

use crate::Plan;
use crate::load;
use crate::table::Table;

/// The two alternate, because the machine's speed varies.
const ROUNDS: usize = 3;
const MOST: f64 = 1.3;

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let duration = plan.duration();
    let load = ["produce", "--topic", "orders", "--duration", &duration];
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let mut per_second = [0.0; 2];
        for (flush, per_second) in ["sync", "async"].into_iter().zip(&mut per_second) {
            let cluster = Cluster::of(3).set("flush", flush).start().await;
            cluster.topic("orders", 8).await;
            *per_second = load::figure(&cluster, &load).await?.per_second;
            cluster.finish().await;
        }
        rounds.push(per_second);
    }
    rounds.sort_by(|a, b| (a[1] / a[0]).total_cmp(&(b[1] / b[0])));
    let [sync, lazy] = rounds[ROUNDS / 2];
    let ratio = lazy / sync;
    let measured = format!("{lazy:.0} messages/s over {sync:.0}: {ratio:.2}x");
    let label = "asynchronous over synchronous flush, 256 sends in flight";
    table.check(label, measured, format!("at most {MOST}x"), ratio <= MOST);
    Ok(())
}
