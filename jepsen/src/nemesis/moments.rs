//! Leader crashes at critical points. `fault.hold` holds the leader just before or after a client's
//! command, while no other process knows of it, and it is killed there or slightly later.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Tools, processes, transfer};
use crate::history::Workload;

/// How long a leader is held, once each time that it runs.
const HELD: &str = "800ms";
/// The kill comes within this of the moment, in ms: mostly while it is held, sometimes after.
const SPREAD: Range<u64> = 0..1_000;
/// What a leader that is held says.
const MARK: &str = "held by fault.hold";
/// How long a node may take to lead, and a command to come.
const LEADS: Duration = Duration::from_secs(3);
const COMES: Duration = Duration::from_secs(2);

/// The commands that the clients of a workload cause all the time.
#[must_use]
pub fn commands(workload: Workload) -> &'static [&'static str] {
    match workload {
        Workload::Queue => &["Append", "Pop", "Ack", "ChangeInvisible"],
        Workload::Log | Workload::Idem | Workload::Broadcast | Workload::Acl => &["Append"],
        Workload::Offset | Workload::Rebalance => &["Append", "CommitOffset"],
        Workload::Fifo => &["Append", "PopFifo", "Ack", "ChangeInvisible"],
        Workload::Lite => &["AppendLite", "PopFifo", "Pop", "Ack"],
        Workload::Txn => &["AppendHalf", "EndTransaction", "Pop", "Ack"],
        Workload::Delay => &["AppendDelayed", "Fire", "Pop", "Ack"],
        Workload::Meta => &["Append", "PutTopic"],
        Workload::Mix => &[],
    }
}

/// Has each of them lead, with such a moment before it, and kills it there.
pub(super) async fn kill(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<Effect> {
    let mut effect = Effect { skipped: true, ..Effect::default() };
    processes::stop(tools, places).await?;
    for place in places {
        let node = &tools.cluster.nodes[*place];
        let side = ["before", "after"][random.random_range(0..2)];
        let command = tools.commands[random.random_range(0..tools.commands.len())];
        let before = node.says(MARK);
        let hold = format!("fault.hold={side} {command} {HELD}");
        node.set_extra(vec!["--set".into(), hold.into()]);
        node.start();
        transfer::hand_to(tools, *place, LEADS).await;
        if processes::says(node, MARK, before, COMES).await {
            effect.skipped = false;
            tools.proofs.add(Class::Moment, 1);
            tokio::time::sleep(Duration::from_millis(random.random_range(SPREAD))).await;
        }
        node.set_extra(Vec::new());
    }
    processes::kill(tools, places).await?;
    Ok(effect)
}
