//! The SDK's examples run successfully, as a reader would run them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use proto::admin::GroupConfig;
use proto::v2::MessageType;
use tests::Cluster;
use tokio::process::Command;
use tokio::time::timeout;

const EXAMPLES: [&str; 7] =
    ["produce", "consume", "pull", "delayed", "order_flow", "transfer", "peak"];
/// The slowest example runs for five seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The path of an example that `cargo test` built.
fn program(example: &str) -> PathBuf {
    let program = tests::binaries::profile_directory().join("examples").join(example);
    assert!(program.exists(), "{example} is not built: run `cargo build --workspace --examples`");
    program
}

async fn run(example: &str, nameservers: &str) -> Output {
    let run = Command::new(program(example)).arg(nameservers).kill_on_drop(true).output();
    let run = timeout(TIMEOUT, run).await;
    run.unwrap_or_else(|_| panic!("{example} timed out")).expect("it starts")
}

fn sources() -> BTreeSet<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/examples");
    let files = std::fs::read_dir(path).expect("the examples").map(|file| file.expect("a file"));
    files.map(|file| file.path().file_stem().expect("a name").display().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_example_succeeds_twice() {
    assert_eq!(sources(), EXAMPLES.map(str::to_owned).into(), "every example is run");
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 4).await;
    cluster.topic_of("reminders", 4, MessageType::Delay).await;
    cluster.topic_of("order-steps", 4, MessageType::Fifo).await;
    cluster.topic_of("transfers", 4, MessageType::Transaction).await;
    let warehouse = GroupConfig { group: "warehouse".into(), fifo: true, ..Default::default() };
    cluster.consumer_group(warehouse).await;
    let nameservers = cluster.nameservers[0].address.to_string();
    for example in EXAMPLES.into_iter().chain(EXAMPLES) {
        let output = run(example, &nameservers).await;
        let stdout = output.stdout;
        let stderr = output.stderr;
        let stdout = String::from_utf8_lossy(&stdout);
        let stderr = String::from_utf8_lossy(&stderr);
        assert!(
            output.status.success() && stdout.ends_with("done\n"),
            "{example}: {stdout}{stderr}"
        );
    }
    cluster.finish().await;
}
