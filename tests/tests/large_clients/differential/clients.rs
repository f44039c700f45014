//! Every feature of the Java client, with default settings.

use tests::classic::{SCENARIOS, SCENARIOS_OF_5};

use super::Comparison;

/// Beyond those of `make test`.
const FURTHER: [&str; 6] = ["deliveries", "dashboard", "namespaces", "limits", "edges", "lookups"];
/// RocketMQ records a commit up to 3 s late by default. A check in that time commits the message again.
const BROKER_CONF: &str = "transactionOpBatchInterval=100";

#[test]
fn only_known_differences() {
    // Tools have short timeouts, so they come last, when the servers are warm.
    let scenarios = &[&FURTHER[..], &SCENARIOS, &SCENARIOS_OF_5].concat();
    let test = "only_known_differences";
    Comparison { subject: "clients", test, scenarios, broker_conf: BROKER_CONF, settings: &[] }
        .run();
}
