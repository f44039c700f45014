//! Topic attributes, group settings, and every command of Apache's mqadmin.

use tests::security::Secured;
use tests::{Cluster, classic};

use super::Comparison;

#[test]
fn only_known_differences() {
    let scenarios = &["Metadata.topicSettings", "Metadata.groupSettings", "Metadata.staticTopic"];
    let test = "only_known_differences";
    Comparison { subject: "admin", test, scenarios, broker_conf: "", settings: &[] }.run();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_of_apaches_mqadmin_works_or_is_refused_with_a_reason() {
    let class_path = classic::install(classic::CURRENT);
    let secured = Secured::start(Cluster::of(1).groups(2), &[]).await;
    let file = std::fs::read_to_string(secured.file("admin.yml")).expect("the first user");
    let key = file.lines().find_map(|line| line.strip_prefix("secretKey: ")).expect("its key");
    let properties = ["accessKey=admin", &format!("secretKey={key}")];
    let name_server = secured.cluster.nameservers[0].address.to_string();
    classic::run(&class_path, &name_server, &properties, &["Commands.all"]).await;
    secured.cluster.finish().await;
}
