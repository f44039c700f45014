//! A file that would not fit in memory is refused, with the limit that it exceeds.

use std::fmt::Write as _;

use tests::Cluster;

use super::shell::{Shell, assert_has};

#[tokio::test(flavor = "multi_thread")]
async fn each_refusal_names_its_limit() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;

    let mut topics = "topics:\n".to_owned();
    (0..300_000).for_each(|number| writeln!(topics, "  t{number}: {{}}").expect("in memory"));
    let json = format!(r#"{{"body":"x","keys":[{}""]}}"#, r#""","#.repeat(200_000));
    for (command, text, limit) in [
        ("apply", topics, "the limit is 100000 of one kind"),
        ("apply", "- a\n".repeat(7 << 20), "the limit is 24 MiB"),
        ("apply", "- a\n".repeat(2 << 20), "the limit is 2000000"),
        ("apply", format!("[{}]", "a,".repeat(2 << 20)), "the limit is 2000000"),
        ("importMessages -t orders", json, "the limit of 100,000 JSON values"),
    ] {
        let file = shell.file("large", text);
        assert_has(&shell.exits(1, &format!("{command} -f {file}")).await, limit);
    }
    cluster.finish().await;
}
