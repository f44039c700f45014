//! Apache's rocketmq-streams, which shuffles through static topics.

use tests::{Cluster, classic};

#[tokio::test(flavor = "multi_thread")]
async fn rocketmq_streams_counts_words_across_two_broker_groups() {
    let class_path = classic::install_streams();
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("lines", 2).await;
    let name_server = cluster.nameservers[0].address.to_string();
    let output = classic::java(&class_path, &[], &[], &["WordCount", &name_server]).await;
    classic::assert_passed(&output, &["streams"]);
    cluster.finish().await;
}
