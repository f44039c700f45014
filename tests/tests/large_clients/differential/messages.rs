//! Message properties, sizes and delay levels.

use super::Comparison;

const SCENARIOS: [&str; 8] = [
    "Messages.sizes",
    "Messages.propertyFilters",
    "Messages.levels",
    "Messages.priorities",
    "Messages.forwarding",
    "Messages.features",
    "Messages.systemProperties",
    "Messages.cancel",
];

#[test]
fn only_known_differences() {
    Comparison {
        subject: "messages",
        test: "only_known_differences",
        scenarios: &SCENARIOS,
        broker_conf: "maxMessageSize=8388608\nmessageDelayLevel=1s 2s 1s 1d\n",
        settings: &[
            ("remoting.max_message_size", "8388608"),
            ("remoting.delay_levels", "1s 2s 1s 1d"),
        ],
    }
    .run();
}
