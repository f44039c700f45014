//! Offsets, resets and heartbeats of consumers.

use super::Comparison;

#[test]
fn only_known_differences() {
    let scenarios = &[
        "Resuming.replay",
        "Resuming.skipPrefetched",
        "ConsumerRequests.heartbeats",
        "ConsumerRequests.offsets",
    ];
    let test = "only_known_differences";
    Comparison { subject: "consumers", test, scenarios, broker_conf: "", settings: &[] }.run();
}
