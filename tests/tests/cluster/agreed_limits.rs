//! The limits that delete are a decision of the broker group, whichever replica or region leads.

use std::net::SocketAddr;
use std::time::Duration;

use jepsen::db::arguments;
use tests::cluster::CATCH_UP;
use tests::eventually::throughout;
use tests::{Cluster, eventually, mqadmin};

use crate::continuous_backup::set;
use crate::standby::regions::{Regions, ids, until_ready};

const MESSAGES: usize = 20;
/// A new leader starts a round of retention at once.
const ROUND: Duration = Duration::from_secs(2);

/// An operator at one NameServer.
struct Operator<'a> {
    cluster: &'a Cluster,
    nameserver: SocketAddr,
}

impl Operator<'_> {
    /// Repeats a command until it succeeds and prints `text`.
    async fn run(&self, line: &str, text: &str) -> String {
        let endpoint = self.nameserver.to_string();
        eventually(line, CATCH_UP, async || {
            match mqadmin::run(self.cluster, &endpoint, line, mqadmin::SOON).await {
                (0, output) if output.contains(text) => Ok(output),
                (_, output) => Err(output),
            }
        })
        .await
    }

    async fn finds(&self, expected: usize) -> Result<(), String> {
        let found = ids(&self.run("exportMessages -t orders", "").await).len();
        if found == expected { Ok(()) } else { Err(format!("{found} messages")) }
    }

    async fn keeps_all(&self, when: &str) {
        throughout(when, ROUND, async || self.finds(MESSAGES).await).await;
    }

    async fn until_all_expire(&self) {
        let line = "topicStatus -t orders --json";
        self.run(line, &format!("\"min_offset\": {MESSAGES}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shorter_limit_needs_a_majority_and_gets_the_grace_period() {
    const SHORT: &str = "log.retention_time=1ms log.retention_grace=0s";
    let cluster = Cluster::of(3).set("log.retention_grace", "1h").start().await;
    let operator = Operator { cluster: &cluster, nameserver: cluster.nameservers[0].address };
    cluster.topic("orders", 1).await;
    operator.run(&format!("checkMsgSendRT -t orders -a {MESSAGES}"), "").await;

    let mistaken = &cluster.nodes[2];
    set(mistaken, SHORT);
    mistaken.restart();
    operator.run("transferLeader -b broker-a -i 3", "").await;
    operator.keeps_all("one voter has the limit").await;
    operator.run("getBrokerConfig -b broker-a -k log.retention_time", "broker group").await;

    set(&cluster.nodes[1], SHORT);
    cluster.nodes[1].restart();
    operator.run("transferLeader -b broker-a -i 3", "").await;
    mistaken.says(0, "log.retention_time will be 1ms").await;
    // A change of a topic starts a round of retention.
    cluster.topic("another", 1).await;
    operator.keeps_all("the grace period lasts").await;

    operator.run("updateBrokerConfig -k log.retention_grace -v 0s", "").await;
    operator.until_all_expire().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_with_a_shorter_limit_is_refused_a_switch_and_inherits_in_a_failover() {
    const DIFFERENCE: &str = "log.retention_time is 1ms (in force: 3days)";
    let first = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    first.topic("orders", 1).await;
    let short = [("log.retention_time", "1ms"), ("log.retention_grace", "0s")];
    let regions = Regions::lay_out(first, 1, &arguments::settings(&short)).await;
    regions.start_second().await;
    let second = regions.at_second();
    let operator = Operator { cluster: &regions.first, nameserver: second };
    operator.run(&format!("checkMsgSendRT -t orders -a {MESSAGES}"), "").await;
    regions.until_nothing_is_missing(second).await;

    regions.expect(second, "switchToStandby --dryRun", 1, DIFFERENCE).await;
    regions.expect(second, "switchToStandby --yes", 1, DIFFERENCE).await;
    regions.expect(second, "standbyStatus", 0, DIFFERENCE).await;

    regions.kill_first();
    regions.expect(second, "promoteStandby --yes", 0, DIFFERENCE).await;
    let show = "getBrokerConfig -b broker-a -k log.retention_time";
    operator.run(show, "inherited").await;
    let promoted = &regions.second[0].nodes[0];
    promoted.restart();
    until_ready(promoted).await;
    operator.keeps_all("after the failover and a restart").await;
    operator.run("standbyStatus", DIFFERENCE).await;

    let lower = "updateBrokerConfig -k log.retention_time --own";
    regions.expect(second, lower, 0, &format!("{MESSAGES} unread messages of orders")).await;
    operator.until_all_expire().await;
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_list_names_a_broker_group_with_another_retention() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let address = cluster.nameservers[0].address.to_string();
    let run = async |command| mqadmin::run(&cluster, &address, command, mqadmin::SOON).await.1;
    let warning = r#"log.retention_time differs between broker groups: "3days" on broker-a; "7s" on broker-b"#;

    eventually("clusterList warns", CATCH_UP, async || {
        run("updateBrokerConfig -b broker-b -k log.retention_time -v 7s").await;
        let list = run("clusterList").await;
        if list.contains(warning) { Ok(()) } else { Err(list) }
    })
    .await;
    cluster.finish().await;
}
