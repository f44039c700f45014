//! An admin RPC or a background task costs the same beside thousands of tenants that it does not
//! name. If its declaration says that it lists them all, each of its holds of the state's lock does.
//!
//! Two brokers serve the same calls and run their own tasks. Only one of them has the tenants. Their
//! costs are compared in steps ([`broker_steps`]), like those of commands.

mod calls;
mod metered;
mod population;
mod samples;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker_steps::Cost;

use crate::tenant::{TENANTS, has_grown};
use calls::{Call, RPCS};
use metered::MeteredBroker;

/// Each call is made for this many subjects. The cheapest counts, since a broker also serves its own
/// tasks.
const SUBJECTS: u32 = 3;
/// A listing takes fewer steps for each tenant, unless it scans them all for each.
const MAX_LISTING_STEPS: u64 = 100_000 * TENANTS as u64;
/// A digest is of one state, so it holds the lock throughout.
const WHOLE_STATE: &str = "Digest";
/// A broker group of one replica without damaged or inherited objects refuses these.
const REFUSED: [&str; 4] = ["ChangeMembership", "TransferLeader", "SkipTierObject", "Drain"];
/// These tasks wait longest for their first listing.
const SLOWEST_TASKS: [&str; 2] = ["charts", "lite subscribers"];
const TASKS_TIMEOUT: Duration = Duration::from_mins(4);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The cost of an operation on one broker.
#[derive(Debug, Clone, Copy)]
struct Measured {
    lists_all: bool,
    cost: Cost,
    /// A listing can leave its work to a task that happens to be doing it.
    most_steps: u64,
}

/// By the description of an operation.
type Costs = BTreeMap<String, Measured>;

/// Makes every call for each subject, and scrapes the metrics.
async fn measure_calls(broker: &MeteredBroker, subjects: &[String]) -> Costs {
    let mut costs = Costs::new();
    let mut record = |description: String, lists_all: bool, cost: Cost| {
        let first = Measured { lists_all, cost, most_steps: 0 };
        let Measured { cost: least, most_steps, .. } = costs.entry(description).or_insert(first);
        *most_steps = cost.steps.max(*most_steps);
        least.steps = least.steps.min(cost.steps);
        least.longest_hold = least.longest_hold.min(cost.longest_hold);
    };

    let mut refusals = BTreeMap::new();
    for subject in subjects {
        let calls = samples::calls(broker.operations(), subject);
        let unsampled = RPCS.iter().filter(|rpc| calls.iter().all(|call| call.rpc() != **rpc));
        let unsampled = Vec::from_iter(unsampled);
        assert!(unsampled.is_empty(), "these RPCs need a sample: {unsampled:?}");

        for (position, call) in calls.into_iter().enumerate() {
            let description = format!("{} (sample {position})", call.rpc());
            let must_succeed = !REFUSED.contains(&call.rpc());
            let lists_all = call.lists_all();

            let (result, cost) = broker.measure(Call::make(call, broker.admin())).await;
            match result {
                Err(error) if must_succeed => drop(refusals.insert(description, error)),
                Ok(()) | Err(_) => record(description, lists_all, cost),
            }
        }

        let ((), cost) = broker.measure(broker.scrape()).await;
        record("a scrape".to_owned(), true, cost);
    }

    // On a busy machine, an instrumented listing can time out. One measurement is enough.
    refusals.retain(|description, _| !costs.contains_key(description));
    assert!(refusals.is_empty(), "{refusals:#?}");
    costs
}

/// The operations that the tenants make more expensive than their declarations allow.
fn faults(alone: &Costs, crowded: &Costs) -> Vec<String> {
    let mut faults = Vec::new();
    for (name, Measured { lists_all, cost, .. }) in crowded {
        let base = alone[name].cost;
        if !lists_all && has_grown(base.steps, cost.steps) {
            faults.push(format!("{name}: {} steps alone, {} crowded", base.steps, cost.steps));
        }
        if has_grown(base.longest_hold, cost.longest_hold) != name.starts_with(WHOLE_STATE) {
            faults.push(format!("{name}: holds the lock for {} steps", cost.longest_hold));
        }
    }
    faults
}

/// The calls that are declared as listings and are none, or are quadratic.
fn wrong_listings(alone: &Costs, crowded: &Costs) -> Vec<String> {
    let mut faults = Vec::new();
    for (name, Measured { cost, most_steps, .. }) in
        crowded.iter().filter(|(_, call)| call.lists_all)
    {
        if !has_grown(alone[name].cost.steps, *most_steps) || cost.steps > MAX_LISTING_STEPS {
            faults.push(format!("{name}: lists all tenants in {} steps", cost.steps));
        }
    }
    faults
}

/// Waits until every task has had a round on both brokers.
async fn task_faults(alone: &MeteredBroker, crowded: &MeteredBroker) -> Vec<String> {
    let deadline = Instant::now() + TASKS_TIMEOUT;
    loop {
        let base = alone.task_costs();
        let costs = crowded.task_costs();

        let mut found = faults(&base, &costs);
        for task in SLOWEST_TASKS {
            if !has_grown(base[task].cost.steps, costs[task].cost.steps) {
                found.push(format!("{task}: has not listed the tenants"));
            }
        }

        // A fault may only mean that the broker without tenants has not had that round yet.
        if found.is_empty() || Instant::now() >= deadline {
            return found;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the admin RPCs and tasks that cost more beside other tenants than they declare.
pub async fn service_faults() -> Vec<String> {
    // Each task has a runtime of its own.
    gateway_core::listener::raise_open_file_limit();
    let mut alone = MeteredBroker::start().await;
    let mut crowded = MeteredBroker::start().await;

    // The subjects come last, so that a search for one passes all tenants.
    population::add(crowded.operations(), 0..TENANTS).await;
    let mut subjects = Vec::new();
    for broker in [&mut alone, &mut crowded] {
        subjects = population::add(broker.operations(), TENANTS..TENANTS + SUBJECTS).await;
        broker.start_tasks(&subjects[subjects.len() - 1]).await;
    }

    let calls_alone = measure_calls(&alone, &subjects).await;
    let calls_crowded = measure_calls(&crowded, &subjects).await;
    let mut found = faults(&calls_alone, &calls_crowded);
    found.extend(wrong_listings(&calls_alone, &calls_crowded));

    alone.start_listings();
    crowded.start_listings();
    found.extend(task_faults(&alone, &crowded).await);

    alone.stop().await;
    crowded.stop().await;
    found
}
