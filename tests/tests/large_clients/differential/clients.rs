//! Every feature of the Java client, with default settings.

use tests::classic::{SCENARIOS, SCENARIOS_OF_5};

use super::Comparison;

/// Beyond those of `make test`.
const FURTHER: [&str; 6] = ["deliveries", "dashboard", "namespaces", "limits", "edges", "lookups"];

#[test]
fn only_known_differences() {
    // Tools have short timeouts, so they come last, when the servers are warm.
    let scenarios = &[&FURTHER[..], &SCENARIOS, &SCENARIOS_OF_5].concat();
    let test = "only_known_differences";
    Comparison { subject: "clients", test, scenarios, broker_conf: "", settings: &[] }.run();
}
