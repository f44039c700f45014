//! The leader task that keeps the deliveries of live clients invisible, with one renewal per client
//! and queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use proto::ErrorChain;
use proto::{ClientId, Timestamp, clock::millis, limits::AUTO_RENEW_INVISIBLE};
use tracing::debug;

use crate::machine::{Command, Outcome, Renew, RenewalCandidate};
use crate::operations::clients::CLIENT_TIMEOUT;
use crate::operations::delivery::DeliveryOps;
use crate::replica;

const INTERVAL: Duration = Duration::from_secs(5);
/// Deliveries that expire within this time are renewed, which is after 15 s in flight. Several
/// rounds may fail before they expire, and a delivery renewed once survives a leader change; see
/// `ConfirmationCutoffs`.
const RENEW_AHEAD: Duration = Duration::from_secs(45);
/// Maximum concurrent renewals.
const MAX_CONCURRENT: usize = 64;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(RENEW_AHEAD.as_millis() >= 3 * INTERVAL.as_millis());
const _: () = assert!(RENEW_AHEAD.as_millis() < AUTO_RENEW_INVISIBLE.as_millis());

/// Renews until dropped.
pub async fn run(ops: Arc<DeliveryOps>) {
    let leading_since = Instant::now();
    loop {
        round(&ops, leading_since).await;
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn round(ops: &Arc<DeliveryOps>, leading_since: Instant) {
    let now = Instant::now();
    // A new leader has not seen all clients yet.
    let in_grace_period = now.saturating_duration_since(leading_since) < CLIENT_TIMEOUT;
    let lives = |client: &ClientId| in_grace_period || ops.clients.registry().is_alive(client, now);
    renew_all(ops, ops.view.now().plus(RENEW_AHEAD), lives).await;
}

/// Renews the deliveries of live clients that expire by `until`.
async fn renew_all(ops: &Arc<DeliveryOps>, until: Timestamp, lives: impl Fn(&ClientId) -> bool) {
    // The in-flight limits bound them. A limit here would be taken up by clients that are gone.
    let held = ops.view.renewal_candidates(until);
    let living = held.into_iter().filter(|held| lives(&held.client));
    stream::iter(living).for_each_concurrent(MAX_CONCURRENT, |held| renew(ops, held)).await;
}

async fn renew(ops: &Arc<DeliveryOps>, held: RenewalCandidate) {
    let RenewalCandidate { group, topic, queue, client, .. } = held;
    // A delivery is first renewed by its confirmation, in `confirm.rs`.
    let trusted_since = Timestamp(u64::MAX);
    let invisible_ms = millis(AUTO_RENEW_INVISIBLE);
    let renew = Command::Renew(Renew { group, topic, queue, client, trusted_since, invisible_ms });
    match ops.replica.propose(&renew, Instant::now() + PROPOSAL_TIMEOUT).await {
        Ok(Outcome::Renewed { .. }) => (),
        Ok(other) => replica::unexpected(&other),
        // The next round tries again.
        Err(error) => debug!(error = %ErrorChain(&error), "failed to renew invisible durations"),
    }
}

/// Renews every confirmed delivery that expires by `until`, whether or not its client is alive.
pub async fn renew_until(ops: &Arc<DeliveryOps>, until: Timestamp) {
    renew_all(ops, until, |_| true).await;
}
