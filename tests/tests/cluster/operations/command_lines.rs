//! mqadmin as RocketMQ's users call it.

use tests::{Cluster, binaries};

use super::{admin, assert_contains, group, run, send};

#[tokio::test(flavor = "multi_thread")]
async fn rocketmqs_command_lines_work_and_text_is_escaped() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    // Another spelling of the advertised address, which only a resolver recognises.
    let std::net::SocketAddr::V4(address) = cluster.nodes[0].addresses.client else {
        panic!("IPv4")
    };
    let alias = format!("{}:{}", address.ip().to_bits(), address.port());
    for (line, expected) in [
        ("updatetopic -t A -c DefaultCluster", "created"),
        ("UPDATETOPIC -t B -o true -a +message.type=FIFO", "FIFO"),
        ("updateTopic -t C -o true", "FIFO"),
        (&format!("updateTopic -t D -b {alias}"), "created"),
        ("updateSubGroup -b 127.0.0.1:10911 -g audit", "created"),
        (&format!("resetOffsetByTime -g audit -t orders -s now -f -b {alias}"), "broker-a"),
        ("exportConfigs -c DefaultCluster", "log.retention_time"),
        (&format!("exportMetadata -f {}/new/", cluster.scratch.path().display()), "metadata.json"),
        ("topicList -c", "orders"),
        ("sendMessage -t orders -m true -p a\u{1b}[2Jb", "orders"),
        ("printMsg -t orders", "a\\u001b[2Jb"),
    ] {
        let (code, output) = run(&cluster, line).await;
        assert!(code == 0 && !output.contains('\u{1b}'), "{line}: {output:?}");
        assert_contains(&output, &[expected]);
    }
    let (_, table) = run(&cluster, "printMsg -t orders --timeZone +08:00").await;
    assert!(table.contains("+08:00") && !table.contains("UTC"), "{table}");
    assert_eq!(admin(&cluster, "printMsg -t orders").await["messages"][0]["body"], "a\u{1b}[2Jb");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewind_in_local_time_never_skips_messages() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    group(&cluster, "audit", false, 3).await;
    send(&cluster, &cluster.producer("orders"), 5, |_| {}).await;
    let hour_ago =
        (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(8 - 1)).strftime("%F#%T:000");
    let reset = |flags: &str| {
        let line = format!(
            "resetOffsetByTime -g audit -t orders -f --json -s {hour_ago} -n {} {flags}",
            cluster.nameservers[0].address
        );
        let mut mqadmin = std::process::Command::new(binaries::program("mqadmin"));
        mqadmin.env("TZ", "CST-8").args(line.split_whitespace()).output().expect("it runs")
    };
    let refused = reset("");
    assert_eq!(refused.status.code(), Some(1));
    assert_contains(
        &String::from_utf8_lossy(&refused.stderr),
        &["warning", "local time", "would skip"],
    );
    for (zone, offset) in [("local", 0), ("UTC", 5), ("+08:00", 0)] {
        let done = reset(&format!("--timeZone {zone}"));
        assert!(done.stderr.is_empty(), "{done:?}");
        assert_contains(&String::from_utf8_lossy(&done.stdout), &[&format!("\"to\": {offset}")]);
    }
    cluster.finish().await;
}
