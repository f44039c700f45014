//! Disk I/O errors. The broker's `fault.disk` hook fails one system call, so no layer between the
//! broker and a real disk is needed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Aim, Class, Effect, Tools, processes, transfer};
use crate::history::Observation;

/// Which of the calls after the start fails: soon, or once the node has had time to lead.
const SOON: std::ops::Range<u64> = 5..120;
const LEADING: std::ops::Range<u64> = 200..400;
/// What a node says of it.
const MARK: &str = "a call fails as asked for";
/// What a node says when it cannot write or sync its log any more, and how soon.
const STOPS: &str = "log stops";
const STOPS_WITHIN: Duration = Duration::from_secs(5);
/// How long a node may take to lead, and the call to come: a busy disk syncs 60 times a second.
const LEADS: Duration = Duration::from_secs(3);
const COMES: Duration = Duration::from_secs(7);

/// Starts the nodes again with a disk that will fail, and waits for that. A broker ends when it cannot
/// write or sync, and says so: what it does not know to be stored it must not acknowledge.
pub(super) async fn arm(
    tools: &Arc<Tools>,
    class: Class,
    aim: &Aim,
    random: &mut StdRng,
) -> Result<Effect> {
    let mut effect = Effect { skipped: true, ..Effect::default() };
    // Reads are few, whoever leads.
    let (call, leading) = match class {
        Class::ErrorSync => ("sync", LEADING),
        Class::ErrorWrite => ("write", LEADING),
        _ => ("read", SOON),
    };
    let range = if aim.leader { leading } else { SOON };
    processes::stop(tools, &aim.places).await?;
    for place in &aim.places {
        let node = &tools.cluster.nodes[*place];
        node.let_end(true);
        let fault = format!("fault.disk={call} {}", random.random_range(range.clone()));
        let (before, stopped) = (node.says(MARK), node.says(STOPS));
        node.set_extra(vec!["--set".into(), fault.into()]);
        node.start();
        if aim.leader {
            transfer::hand_to(tools, *place, LEADS).await;
        }
        if !processes::says(node, MARK, before, COMES).await {
            continue;
        }
        effect.skipped = false;
        tools.proofs.add(class, 1);
        // What it cannot read it gets from others, and goes on.
        let stops = class != Class::ErrorRead;
        if stops && !processes::says(node, STOPS, stopped, STOPS_WITHIN).await {
            let (node, what) = (node.name.clone(), format!("a failed {call}"));
            tools.recorder.observe(Observation::Unnoticed { node, what });
        }
    }
    Ok(effect)
}

/// Disks are well again.
pub(super) async fn disarm(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    // First of all: whoever watches may start them again at any moment.
    places.iter().for_each(|place| tools.cluster.nodes[*place].set_extra(Vec::new()));
    processes::kill(tools, places).await?;
    for place in places {
        let node = &tools.cluster.nodes[*place];
        node.let_end(false);
        node.start();
    }
    Ok(())
}
