//! Verifies and changes a topic's route in RocketMQ's NameServers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proto::{
    queues::can_write,
    remoting::{
        Frame,
        routes::{ClusterInfo, WRITE, perm},
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::sleep;

use super::topic::{Access, Side, Topic};

const GET_ROUTEINFO_BY_TOPIC: i32 = 105;
const DELETE_TOPIC_IN_NAMESRV: i32 = 216;
const REGISTER_TOPIC_IN_NAMESRV: i32 = 217;
/// The version ordinal of RocketMQ 5.0.0.
const VERSION_5: i32 = 413;
/// How long a change may take to reach the NameServers, before it is left to the next poll.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Lets registrations that are in flight arrive, since they would undo a redirect.
const REDIRECT_DELAY: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Route {
    queue_datas: Vec<QueueData>,
    broker_datas: Vec<Value>,
    #[serde(default)]
    pub(super) order_topic_conf: String,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueueData {
    broker_name: String,
    read_queue_nums: u32,
    write_queue_nums: u32,
    perm: u32,
    #[serde(default)]
    topic_sys_flag: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Registration<'a> {
    queue_datas: &'a [QueueData],
}

impl Route {
    /// `None` if the route lacks the broker or its master.
    fn is_writable(&self, broker: &str) -> Option<bool> {
        self.broker_datas.iter().find(|data| data["brokerName"] == broker)?["brokerAddrs"]
            .get("0")?;
        Some(self.queue_datas.iter().find(|data| data.broker_name == broker)?.perm & WRITE != 0)
    }
}

impl Topic<'_> {
    pub(super) async fn route(&self, name_server: &str) -> Result<Route> {
        let request = Frame::new(GET_ROUTEINFO_BY_TOPIC).with("topic", self.name);
        self.old.client.query(name_server, request).await
    }

    /// Fails unless every NameServer lists the side's brokers as `writable`, or as not.
    pub(super) async fn verify_routes(&self, side: Side, writable: bool) -> Result<()> {
        let brokers: Vec<_> = match side {
            Side::RaftMq => self
                .hosts
                .iter()
                .map(|host| (&host.broker_name, can_write(host.allowed())))
                .collect(),
            Side::RocketMq => self
                .sources
                .iter()
                .map(|source| (&source.broker.name, source.original.perm & WRITE != 0))
                .collect(),
        };
        for address in &self.old.client.name_servers {
            let route = self.route(address).await?;
            let mut is_any_writable = false;
            for (broker, _) in &brokers {
                let found = route.is_writable(broker);
                ensure!(found.is_some(), "the route at {address} lacks the master of {broker}");
                ensure!(
                    writable || found == Some(false),
                    "the route at {address} still has {broker} as writable"
                );
                is_any_writable |= found == Some(true);
            }
            // One is enough: an operator may have closed a whole broker.
            if let Some((broker, _)) = brokers.iter().find(|(_, may_be)| writable && *may_be) {
                ensure!(
                    is_any_writable,
                    "the route at {address} does not have {broker} as writable yet"
                );
            }
        }
        Ok(())
    }

    /// The same right after a change.
    pub(super) async fn await_routes(&self, side: Side, writable: bool) -> Result<()> {
        let until = Instant::now() + REGISTRATION_TIMEOUT;
        loop {
            match self.verify_routes(side, writable).await {
                Err(_) if Instant::now() < until => sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Points an ordered topic's route to one side, ahead of the brokers' own registrations. Those
    /// arrive one by one, and a producer that saw a route in between would map its keys to other
    /// queues.
    ///
    /// RocketMQ 5 changes a route atomically. An older NameServer has it deleted instead: clients keep
    /// their last route until the side `to`, which must register first, is back.
    pub(super) async fn redirect(&self, to: Side) -> Result<()> {
        let (access, mask) = match to {
            Side::RaftMq => (Access::ReadOnly, 0),
            Side::RocketMq => (Access::WriteOnly, WRITE),
        };
        let mut queues = Vec::new();
        for source in &self.sources {
            let config = source.config_for(access);
            queues.push(QueueData {
                broker_name: source.broker.name.clone(),
                read_queue_nums: config.read_queue_nums,
                write_queue_nums: config.write_queue_nums,
                perm: config.perm,
                topic_sys_flag: config.topic_sys_flag,
            });
        }
        queues.extend(self.hosts.iter().map(|host| QueueData {
            broker_name: host.broker_name.clone(),
            read_queue_nums: host.read_queues.max(host.write_queues),
            write_queue_nums: host.write_queues,
            perm: perm(host.allowed()) & !mask,
            topic_sys_flag: 0,
        }));
        let client = self.old.client;
        let body = serde_json::to_string(&Registration { queue_datas: &queues })?;
        let request = |code| Frame::new(code).with("topic", self.name);
        sleep(REDIRECT_DELAY).await;
        for address in &client.name_servers {
            // RocketMQ 4 does not respond to an unknown request.
            let mut is_applied =
                client.call(address, ClusterInfo::request()).await?.version >= VERSION_5;
            if is_applied {
                client
                    .call(address, request(REGISTER_TOPIC_IN_NAMESRV).with_body(body.clone()))
                    .await?;
                // Early releases ignore it for a topic that exists.
                let route = self.route(address).await?;
                is_applied = queues.iter().all(|queue| route.queue_datas.contains(queue));
            }
            if !is_applied {
                client.call(address, request(DELETE_TOPIC_IN_NAMESRV)).await?;
            }
        }
        Ok(())
    }
}
