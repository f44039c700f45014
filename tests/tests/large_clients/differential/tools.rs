//! Server settings, lite topics and message lookups, through Apache's tools.

use super::Comparison;

#[test]
fn only_known_differences() {
    Comparison {
        subject: "tools",
        test: "only_known_differences",
        scenarios: &["Inspecting.searches", "Inspecting.chats", "Inspecting.settings"],
        broker_conf: "enableLmq=true\nenableMultiDispatch=true\nmaxMessageSize=8388608\n\
            flushDiskType=SYNC_FLUSH\n",
        settings: &[("remoting.max_message_size", "8MiB")],
    }
    .run();
}
