//! A RaftMQ cluster that has joined a RocketMQ cluster.

use std::{ffi::OsString, time::Duration};

use serde_json::Value;
use tests::{
    Cluster,
    cluster::ClusterBuilder,
    eventually, mqadmin,
    security::{Secured, secret_key},
};

use crate::{
    apache::{Apache, Layout, NAME_SERVERS, TIMEOUT, master},
    load::TOPICS,
};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(480);

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    /// mqadmin's credentials for both clusters.
    flags: String,
    /// The nodes' arguments for access control.
    security: Vec<OsString>,
}

impl Site {
    pub(crate) async fn join(apache: &Apache, layout: Layout, plan: ClusterBuilder) -> Self {
        let plan = plan.set("rocketmq.namesrv", &NAME_SERVERS.join(";"));
        if layout != Layout::MasterSlave {
            let site =
                Self { cluster: plan.start().await, flags: String::new(), security: Vec::new() };
            site.await_masters().await;
            return site;
        }
        let secured = Secured::start(plan, &[]).await;
        let tools = apache.home.write(
            "operator.yml",
            &format!("accessKey: operator\nsecretKey: {}", secret_key("operator")),
        );
        let through = secured.cluster.nameservers[0].address;
        let (code, output) = secured.try_admin(through, "moveTopic check --all").await;
        assert!(code == 1 && output.contains("--fromCredentials"), "{output}");
        let flags = format!("--fromCredentials {}", tools.display());
        let (code, output) =
            secured.try_admin(through, &format!("moveTopic announce --all {flags}")).await;
        assert!(code == 1 && output.contains("user application does not exist"), "{output}");
        let topics = TOPICS.iter().chain(&["DefaultCluster_REPLY_TOPIC", "NewCluster_REPLY_TOPIC"]);
        let topics: Vec<_> = topics.map(|topic| format!("Topic:{topic}")).collect();
        let resources: Vec<_> = topics.iter().map(String::as_str).chain(["Group:*"]).collect();
        for user in ["operator", "application"] {
            secured.user(user, &resources).await;
        }
        let flags = format!("{flags} --credentials-file {}", secured.file("admin.yml").display());
        Self { security: secured.settings("enforce", &[]), cluster: secured.cluster, flags }
    }

    /// Restarts all nodes with one further `KEY=VALUE`.
    pub(crate) async fn restart_with(&self, setting: &str) {
        for node in &self.cluster.nodes {
            let setting = vec!["--set".into(), setting.into()];
            node.process().set_extra([self.security.clone(), setting].concat());
            node.restart();
        }
        self.await_masters().await;
    }

    /// Waits until RocketMQ lists each group's leader as its master.
    pub(crate) async fn await_masters(&self) {
        for group in &self.cluster.groups {
            eventually("the leader is the master", TIMEOUT, async || {
                let found = master(&group.name).await?;
                let leader = group.leader().await.0;
                if found == leader.addresses.client.to_string() { Ok(()) } else { Err(found) }
            })
            .await;
        }
    }

    /// Kills each group's leader, and starts it again once its successor is registered.
    pub(crate) async fn kill_leaders(&self) {
        for group in &self.cluster.groups {
            let (leader, status) = group.leader().await;
            leader.kill();
            group.leader_after(status.term).await;
            self.await_masters().await;
            leader.start();
        }
    }

    /// Runs mqadmin, checks its exit code, and returns its output.
    pub(crate) async fn mqadmin(&self, command: &str, expected: i32) -> String {
        let through = self.cluster.nameservers[0].address.to_string();
        let (code, output) = mqadmin::run(&self.cluster, &through, command, COMMAND_TIMEOUT).await;
        assert_eq!(code, expected, "{command}: {output}");
        output
    }

    pub(crate) async fn move_topic(&self, arguments: &str, expected: i32) -> String {
        self.mqadmin(&format!("moveTopic {arguments} --yes {}", self.flags), expected).await
    }

    /// Waits until the output of `status` has this text.
    pub(crate) async fn await_status(&self, topic: &str, text: &str) {
        eventually(text, TIMEOUT, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let output = self.move_topic(&format!("status -t {topic}"), 0).await;
            if output.contains(text) { Ok(()) } else { Err(output) }
        })
        .await;
    }

    pub(crate) async fn stage(&self, topic: &str) -> String {
        let status: Value =
            serde_json::from_str(&self.move_topic(&format!("status -t {topic} --json"), 0).await)
                .unwrap();
        status["topics"][0]["stage"].as_str().unwrap().to_owned()
    }
}
