//! A random history of a broker group in two regions.
//!
//! The replicas are the product's `raft` over a small state machine, so that a run can cover
//! minutes. The operator is sequential code outside the simulated hosts: whenever it waits, the
//! simulation advances. A violated property ends it with [`Violated`].
//!
//! | module | subject |
//! |---|---|
//! | `steps` | draws the history |
//! | `commands`, `advice` | the commands that move the broker group, and what follows a refusal |
//! | `members`, `repair` | membership changes, and the way back to two healthy regions |
//! | `cluster`, `faults` | time, calls to replicas, and the checks of every tick; faults |
//! | `machine`, `process`, `state` | a machine, the replica on it, and its state machine |
//! | `ledger` | the fate of each acknowledged write, and of each member |

mod advice;
mod cluster;
mod commands;
mod faults;
mod ledger;
mod machine;
mod members;
mod process;
mod repair;
mod state;
mod steps;

use self::cluster::Cluster;
use crate::args::Args;
use crate::harness;

/// A property does not hold. The journal says which.
#[derive(Debug)]
struct Violated;

type Checked<T = ()> = Result<T, Violated>;

/// Runs a seed, prints the result, and returns the exit code.
pub(crate) fn run(args: &Args) -> u8 {
    harness::prepare(args);
    let mut cluster = Cluster::new(args);
    if cluster.write_history(args.time).is_err() {
        for machine in &cluster.machines {
            cluster.journal.note(machine, machine.describe());
        }
    }

    harness::report(args, &cluster.journal, cluster.machines.len(), cluster.now())
}
