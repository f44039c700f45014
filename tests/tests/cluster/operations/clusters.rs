//! Two clusters behind the same NameServers.

use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::{admin, run, send};

/// The number of brokers in the topic's route becomes `count`.
async fn is_routed_to(cluster: &Cluster, count: usize) {
    eventually("the route changes", CATCH_UP, async || {
        let (_, route) = run(cluster, "topicRoute -t t").await;
        let found = ["broker-a", "broker-b"].iter().filter(|name| route.contains(**name)).count();
        if found == count { Ok(()) } else { Err(route) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_topics_of_one_cluster_leave_the_other_alone() {
    let cluster = Cluster::of(1).groups(2).lay_out().await;
    cluster.groups[1].nodes[0].process().set_extra(vec!["--cluster=Staging".into()]);
    cluster.heal();
    for name in ["DefaultCluster", "Staging"] {
        eventually("the cluster registers", CATCH_UP, async || {
            match run(&cluster, &format!("updateTopic -c {name} -t t -w 1")).await {
                (0, _) => Ok(()),
                (_, output) => Err(output),
            }
        })
        .await;
        let created = admin(&cluster, &format!("updateSubGroup -c {name} -g g")).await;
        assert_eq!(created["done"], "created");
    }
    is_routed_to(&cluster, 2).await;
    let production = async || admin(&cluster, "exportMetadata -c DefaultCluster").await;
    let before = production().await;
    let (code, output) = run(&cluster, "updateTopicPerm -t t -p 4").await;
    assert!(code == 1 && output.contains("choose one with -c"), "{output}");
    for change in [
        "updateTopicPerm -c Staging -t t -p 4",
        "updateTopic -b broker-b -t t -w 2",
        "updateSubGroup -b broker-b -g g -s false -r 1",
        "deleteSubGroup -c Staging -g g --yes",
        "deleteTopic -c Staging -t t --yes",
    ] {
        admin(&cluster, change).await;
        assert_eq!(production().await, before, "{change}");
    }
    is_routed_to(&cluster, 1).await;
    send(&cluster, &cluster.producer("t"), 1, |_| {}).await;
    let staging = admin(&cluster, "exportMetadata -c Staging").await;
    assert_eq!(staging, serde_json::json!({ "topics": [], "groups": [], "quotas": [] }));
    assert_eq!(admin(&cluster, "topicList -c Staging").await["topics"], serde_json::json!([]));
    assert_eq!(admin(&cluster, "topicList -c DefaultCluster").await["topics"], before["topics"]);
    assert_eq!(run(&cluster, "updateTopicPerm -c Typo -t t -p 4").await.0, 1);
    assert_eq!(run(&cluster, "updateSubGroup -b typo -g g -s false").await.0, 1);
    assert_eq!(production().await, before);
    cluster.finish().await;
}
