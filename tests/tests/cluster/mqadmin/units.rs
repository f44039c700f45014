//! Sizes, durations and paths, as operators write them.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use tests::{Cluster, binaries};

use crate::delivery::admin;

/// Runs a binary in `dir`, with `dir/home` as its home directory.
fn run(dir: &Path, line: &str) -> Output {
    let mut words = line.split(' ');
    let mut command = Command::new(binaries::program(words.next().unwrap()));
    command.args(words).current_dir(dir).env("HOME", dir.join("home"));
    command.env("RAFTMQ_LIMITS__SEND_BYTES", "512Mi").output().unwrap()
}

fn assert_prints(output: &Output, expected: &str) {
    let text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert!(text.contains(expected), "{expected} is not in {text}");
}

#[test]
fn sizes_have_one_grammar_in_files_variables_and_flags() {
    let dir = tempfile::tempdir().unwrap();
    let file =
        "[log]\nretention_bytes = '10.5GiB'\nsegment_size = 67108864\ndisk_reserve = '10 GB'";
    fs::write(dir.path().join("b.toml"), file).unwrap();
    let line = "broker --dev --config b.toml --set raft.scrub_rate=10g --print-config";
    let output = run(dir.path(), line);
    for expected in [
        "retention_bytes = \"10752MiB",
        "segment_size = \"64MiB",
        "send_bytes = \"512MiB",
        "scrub_rate = \"10GiB",
    ] {
        assert_prints(&output, expected);
    }
}

#[test]
fn a_tilde_is_expanded_unless_the_literal_path_holds_data() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let line = "broker --dev --data-dir ~/mq --print-config";
    assert_prints(&run(dir, line), &format!("data_dir = {:?}", dir.join("home/mq")));
    assert_prints(&run(dir, "broker --dev --data-dir ~mq/a --print-config"), "only ~/ is expanded");
    let java = run(dir, "broker --dev --data-dir ${user.home}/store --print-config");
    assert_prints(&java, &format!("data_dir = {:?}", dir.join("home/store")));
    assert_prints(&run(dir, "broker --dev --data-dir ${DATA}/a --print-config"), "is not expanded");
    assert!(run(dir, "mqadmin initSecurity --dir=~/keys --hosts localhost").status.success());
    assert!(dir.join("home/keys/ca.key").exists() && !dir.join("~").exists());
    fs::write(dir.join("home/n.toml"), "workers = 7").unwrap();
    assert_prints(&run(dir, "namesrv --config=~/n.toml --print-config"), "workers = 7");

    fs::create_dir_all(dir.join("~/mq/raft")).unwrap();
    assert_prints(&run(dir, line), "data_dir = \"~/mq\"");
    assert_prints(&run(dir, line), "~ is not expanded");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_take_units() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    admin(&cluster, "updateQuota -t orders --bytes 10MB").await;
    assert!(admin(&cluster, "quotaList").await.to_string().contains("10000000"));
    admin(&cluster, "updateBrokerConfig -c DefaultCluster -k log.retention_bytes -v 10.5Gi").await;
    let changed = admin(&cluster, "getBrokerConfig -c DefaultCluster --changed").await;
    assert!(changed.to_string().contains("10752MiB"), "{changed}");
    cluster.finish().await;
}
