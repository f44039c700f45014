//! The calls of Apache's rocketmq-exporter.

use tests::{Cluster, classic};

#[test]
fn every_collector_gets_true_values_from_two_broker_groups() {
    let class_path = classic::install_exporter();
    let name = "exporter::every_collector_gets_true_values_from_two_broker_groups";
    tests::network::on_loopback_only(name, async {
        let cluster = Cluster::of(3).groups(2).start().await;
        cluster.topic("orders", 1).await;
        let main = ["Exporter", &cluster.nameservers[0].address.to_string()];
        classic::assert_passed(&classic::java(&class_path, &[], &[], &main).await, &["exporter"]);
        cluster.finish().await;
    });
}
