//! Leader crashes at critical points. `fault.hold` holds the leader just before or after a client's
//! command, while no other process knows of it, and it is killed there or slightly later.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Indices, Tools, processes, transfer};
use crate::history::Workload;

/// How long a leader is held, once per process.
const HOLD_DURATION: &str = "800ms";
/// The delay from the start of the hold to the kill, in ms: usually within the hold, sometimes
/// after it.
const KILL_DELAY_MS: Range<u64> = 0..1_000;
/// Logged by a leader when it is held.
const TRIGGERED: &str = "held by fault.hold";
/// Timeouts for the node to lead, and for the command to arrive.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(2);

/// The commands that a workload's clients cause continually.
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

/// Restarts each node with a hold, makes it the leader, and kills it at the hold.
pub(super) async fn kill(
    tools: &Arc<Tools>,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<Effect> {
    let mut effect = Effect { skipped: true, ..Effect::default() };
    processes::stop(tools, indices).await?;
    for index in indices {
        let node = &tools.cluster.nodes[*index];
        let side = ["before", "after"][random.random_range(0..2)];
        let command = tools.commands[random.random_range(0..tools.commands.len())];
        let before = node.says(TRIGGERED);
        let hold = format!("fault.hold={side} {command} {HOLD_DURATION}");
        node.set_extra(vec!["--set".into(), hold.into()]);
        node.start();
        transfer::make_leader(tools, *index, LEADER_TIMEOUT).await;
        if processes::wait_for_log(node, TRIGGERED, before, TRIGGER_TIMEOUT).await {
            effect.skipped = false;
            tools.proofs.add(Class::Moment, 1);
            tokio::time::sleep(Duration::from_millis(random.random_range(KILL_DELAY_MS))).await;
        }
        node.set_extra(Vec::new());
    }
    processes::kill(tools, indices).await?;
    Ok(effect)
}
