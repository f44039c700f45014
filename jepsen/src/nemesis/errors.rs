//! Disk I/O errors. The broker's `fault.disk` hook fails one system call, so no layer between the
//! broker and a real disk is needed.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Indices, Tools, Victims, processes, transfer};
use crate::history::Observation;

/// Which call after startup fails: an early one, or one after the node has had time to lead.
const EARLY_CALLS: std::ops::Range<u64> = 5..120;
const LATE_CALLS: std::ops::Range<u64> = 200..400;
/// Logged when the injected error occurs.
const TRIGGERED: &str = "a call fails as asked for";
/// Logged when a node can no longer write or sync its log, and the timeout for that.
const LOG_STOPS: &str = "log stops";
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeouts for the node to lead, and for the failing call: a busy disk syncs 60 times a second.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(7);

/// Restarts the nodes with a pending disk error, and waits for it. A broker that cannot write or
/// sync must log that and exit, since it must not acknowledge data that may not be durable.
pub(super) async fn arm(
    tools: &Arc<Tools>,
    class: Class,
    victims: &Victims,
    random: &mut StdRng,
) -> Result<Effect> {
    let mut effect = Effect { skipped: true, ..Effect::default() };
    // Reads are rare, even on the leader.
    let (call, leading) = match class {
        Class::ErrorSync => ("sync", LATE_CALLS),
        Class::ErrorWrite => ("write", LATE_CALLS),
        _ => ("read", EARLY_CALLS),
    };
    let range = if victims.leader { leading } else { EARLY_CALLS };
    processes::stop(tools, &victims.indices).await?;
    for index in &victims.indices {
        let node = &tools.cluster.nodes[*index];
        node.let_end(true);
        let fault = format!("fault.disk={call} {}", random.random_range(range.clone()));
        let before = node.says(TRIGGERED);
        let stopped = node.says(LOG_STOPS);
        node.set_extra(vec!["--set".into(), fault.into()]);
        node.start();
        if victims.leader {
            transfer::make_leader(tools, *index, LEADER_TIMEOUT).await;
        }
        if !processes::wait_for_log(node, TRIGGERED, before, TRIGGER_TIMEOUT).await {
            continue;
        }
        effect.skipped = false;
        tools.proofs.add(class, 1);
        // After a read error, the node fetches the data from a peer and continues.
        let stops = class != Class::ErrorRead;
        if stops && !processes::wait_for_log(node, LOG_STOPS, stopped, STOP_TIMEOUT).await {
            let node = node.name.clone();
            let what = format!("a failed {call}");
            tools.recorder.observe(Observation::Unnoticed { node, what });
        }
    }
    Ok(effect)
}

/// Restarts the nodes without the disk error.
pub(super) async fn disarm(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    // Clear the setting first: the watch may restart the nodes at any time.
    indices.iter().for_each(|index| tools.cluster.nodes[*index].set_extra(Vec::new()));
    processes::kill(tools, indices).await?;
    for index in indices {
        let node = &tools.cluster.nodes[*index];
        node.let_end(false);
        node.start();
    }
    Ok(())
}
