//! Sends clients to the NameServers of the other region while this one reaches no leader.
//!
//! It stays ready meanwhile: a Service that withdrew it would also keep out the operator who must
//! promote the standbys.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use gateway_core::{Directory, Gateway};
use proto::BrokerName;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::state::State;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// This is longer than an election with the default timeouts.
const DIVERT_AFTER: Duration = Duration::from_secs(4);

/// Runs until dropped.
pub(crate) async fn run(state: Arc<State>, gateway: Gateway) {
    let mut changed = state.directory().changed();
    let mut known_leaders = BTreeMap::<BrokerName, u64>::new();
    let mut last_contact = Instant::now();
    let mut was_cut_off = false;
    loop {
        changed.mark_unchanged();
        let now = Instant::now();
        let leaders = leader_terms(&state);

        // A dead leader stays registered for a while, and a new one has no session yet.
        for (name, term) in &leaders {
            if gateway.has_session(name) || known_leaders.get(name) != Some(term) {
                last_contact = now;
            }
        }
        known_leaders = leaders;

        // Some clients take minutes to open their Telemetry stream again. That is a fair price only
        // if another region may serve them.
        let is_cut_off = now - last_contact >= DIVERT_AFTER
            && state.read(|registry| registry.has_two_regions(""));
        gateway.divert_clients(is_cut_off);
        if is_cut_off && !was_cut_off {
            warn!(
                "no leader is in reach; closing client connections, so that clients find another NameServer"
            );
        } else if was_cut_off && !is_cut_off {
            info!("serving clients again");
        }
        was_cut_off = is_cut_off;

        let _elapsed = timeout(CHECK_INTERVAL, changed.changed()).await;
    }
}

/// The term of each broker group that has a leader.
fn leader_terms(state: &State) -> BTreeMap<BrokerName, u64> {
    let directory = state.directory();
    let groups = directory.groups().into_iter().filter_map(|name| directory.group(&name));
    let led = groups.filter(|group| group.leader_id.is_some());
    led.map(|group| (group.broker_name.clone(), group.term)).collect()
}
