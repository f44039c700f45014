//! The numbers and listings that Apache's tools show.

use super::Comparison;

#[test]
fn only_known_differences() {
    let scenarios = &["Monitoring.progress", "Monitoring.members"];
    let test = "only_known_differences";
    Comparison { subject: "monitoring", test, scenarios, broker_conf: "", settings: &[] }.run();
}
