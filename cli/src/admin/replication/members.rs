//! addLearner, promote, demote, removePeer, replacePeer, updatePeer, drain.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    BrokerName,
    admin::{
        AddLearner as WireAddLearner, ChangeMembershipRequest, ChangeMembershipResponse,
        DrainRequest, NodeStatus, PeerStatus, ReplacePeer, UpdatePeer, admin_client::AdminClient,
        change_membership_request::Change,
    },
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{catch_up::CatchUp, raft_status};
use crate::{
    admin::{
        session::{
            Session,
            nodes::{self, BrokerArg},
        },
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::Report,
};

/// Delay before a failed change is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(crate) struct CatchUpTimeout {
    /// Seconds to wait for a replica to catch up.
    #[arg(long = "timeout", default_value_t = 3600, value_parser = proto::units::parse_seconds::<u64>)]
    timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct AddLearner {
    #[command(flatten)]
    group: BrokerArg,
    /// The new node, started with --join and waiting to be added.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    /// Its Raft address [default: the address that it advertised].
    #[arg(short = 'r', long = "raftAddress", default_value = "")]
    raft_address: String,
    /// Returns once it has caught up.
    #[arg(short = 'w', long = "watch")]
    watch: bool,
    #[command(flatten)]
    catch_up: CatchUpTimeout,
}

impl AddLearner {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let node_id = self.node_id;
        let raft_address = self.raft_address.clone();
        let change = Change::AddLearner(WireAddLearner { node_id, raft_address });
        let broker = &self.group.broker;
        let changed = apply(session, broker, change).await?;
        let mut text = format!("broker {broker}: node {node_id} is a learner");
        if self.watch {
            CatchUp::new(session, broker, node_id, self.catch_up.deadline()).run().await?;
            text.push_str(" and has caught up");
        }
        Ok(report(broker, "added", node_id, &changed, text))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Promote {
    #[command(flatten)]
    group: BrokerArg,
    /// A learner.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    /// Waits until it has caught up.
    #[arg(short = 'w', long = "watch")]
    watch: bool,
    #[command(flatten)]
    catch_up: CatchUpTimeout,
}

impl Promote {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = &self.group.broker;
        let node = self.node_id;
        let change = Change::Promote(node);
        let changed = if self.watch {
            apply_when_caught_up(session, broker, node, change, self.catch_up.deadline()).await?
        } else {
            apply(session, broker, change).await?
        };
        let text = format!("broker {broker}: node {node} votes");
        Ok(report(broker, "promoted", node, &changed, text))
    }
}

/// The arguments of demote and removePeer.
#[derive(Debug, Args)]
struct RemovalArgs {
    #[command(flatten)]
    group: BrokerArg,
    /// A member, dead or alive. If it is the leader, it transfers leadership first.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The texts that distinguish the two commands.
struct RemovalTexts {
    question: &'static str,
    done: &'static str,
    then: &'static str,
}

impl RemovalArgs {
    async fn run(self, session: &Session, change: Change, texts: RemovalTexts) -> Result<Report> {
        let broker = &self.group.broker;
        let node = self.node_id;
        self.confirmation.get(&format!("broker {broker}, node {node}: {}", texts.question))?;
        let changed = apply(session, broker, change).await?;
        let text = format!("broker {broker}: node {node} {}", texts.then);
        Ok(report(broker, texts.done, node, &changed, text))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Demote {
    #[command(flatten)]
    args: RemovalArgs,
}

impl Demote {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let question = "demote it to a learner";
        let done = "demoted";
        let texts = RemovalTexts { question, done, then: "is a learner now" };
        let change = Change::Demote(self.args.node_id);
        self.args.run(session, change, texts).await
    }
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    args: RemovalArgs,
}

impl Remove {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let question = "remove it permanently";
        let done = "removed";
        let texts = RemovalTexts { question, done, then: "is removed; its id is not used again" };
        let change = Change::Remove(self.args.node_id);
        self.args.run(session, change, texts).await
    }
}

#[derive(Debug, Args)]
pub(crate) struct Replace {
    #[command(flatten)]
    group: BrokerArg,
    /// The node to remove, usually a dead one.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    /// Its replacement: a node started with --join and waiting, or a learner.
    #[arg(long = "with")]
    with: u64,
    #[command(flatten)]
    catch_up: CatchUpTimeout,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Replace {
    /// Adds the new node, waits until it has caught up, and makes it a voter in place of the old
    /// one. Repeating the command resumes an interrupted replacement.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = &self.group.broker;
        let old = self.node_id;
        let with = self.with;
        self.confirmation.get(&format!(
            "remove node {old} from broker {broker} permanently, once node {with} has caught up"
        ))?;
        let status = raft_status::fetch(session, broker).await?;
        let is_with = |peer: &PeerStatus| peer.node.as_ref().is_some_and(|n| n.node_id == with);
        if !status.members.iter().any(is_with) {
            let node_id = with;
            let raft_address = String::new();
            let add = Change::AddLearner(WireAddLearner { node_id, raft_address });
            apply(session, broker, add).await?;
        }
        let swap = Change::Replace(ReplacePeer { old, with });
        let deadline = self.catch_up.deadline();
        let changed = apply_when_caught_up(session, broker, with, swap, deadline).await?;
        let text = format!("broker {broker}: node {with} has replaced node {old}");
        Ok(report(broker, "replaced", old, &changed, text))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Update {
    #[command(flatten)]
    group: BrokerArg,
    /// A member that is already running at its new address, with its data.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    /// Its new Raft address.
    #[arg(short = 'r', long = "raftAddress")]
    raft_address: String,
}

impl Update {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = &self.group.broker;
        let node_id = self.node_id;
        let raft_address = self.raft_address.clone();
        let update = Change::Update(UpdatePeer { node_id, raft_address });
        let changed = apply(session, broker, update).await?;
        let text = format!("broker {broker}: node {node_id} is at {}", self.raft_address);
        Ok(report(broker, "updated", node_id, &changed, text))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Drain {
    #[command(flatten)]
    group: BrokerArg,
    /// The node to drain. It transfers leadership and does not lead until it restarts.
    #[arg(short = 'i', long = "nodeId")]
    node_id: u64,
    /// Ends the drain, so that the node may lead again.
    #[arg(long = "off")]
    off: bool,
}

impl Drain {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = &self.group.broker;
        let node_id = self.node_id;
        let on = !self.off;
        let groups = session.broker_groups().await?;
        let group = groups.iter().find(|group| group.broker_name == broker.as_str());
        let member = group.and_then(|g| nodes::nodes(g).find(|node| node.node_id == node_id));
        let Some(member) = member else {
            bail!(Failure::Rejected(format!("broker {broker} has no node {node_id}")));
        };
        // The drain flag is local to the node, so call it directly.
        let address = &member.address;
        let channel = member.dial(&session.operator).await?;
        let broker_name = broker.to_string();
        let request = session.operator.request(DrainRequest { broker_name, node_id, on });
        let response = AdminClient::new(channel).drain(request).await;
        let response =
            response.map_err(|status| Failure::of_status(&status, address))?.into_inner();
        Failure::of(response.error)?;
        let json = json!({ "broker": broker.as_str(), "node_id": node_id, "drained": on });
        let says = if on { "is drained: it does not lead" } else { "may lead again" };
        Ok(Report::new(json).line(format!("broker {broker}: node {node_id} {says}")))
    }
}

impl CatchUpTimeout {
    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_secs(self.timeout.min(u32::MAX.into()))
    }
}

async fn apply(
    session: &Session,
    broker: &BrokerName,
    change: Change,
) -> Result<ChangeMembershipResponse, Failure> {
    let broker_name = broker.to_string();
    let request = ChangeMembershipRequest { broker_name, change: Some(change) };
    let response = session.call(request).await?;
    Ok(response)
}

/// Waits for `node` to catch up and applies a change, with retries. Each retry resumes the previous
/// attempt.
async fn apply_when_caught_up(
    session: &Session,
    broker: &BrokerName,
    node: u64,
    change: Change,
    deadline: Instant,
) -> Result<ChangeMembershipResponse> {
    loop {
        CatchUp::new(session, broker, node, deadline).run().await?;
        match apply(session, broker, change.clone()).await {
            Ok(changed) => return Ok(changed),
            Err(failure @ Failure::Rejected(_)) => return Err(failure.into()),
            Err(failure) if Instant::now() >= deadline => return Err(failure.into()),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

fn report(
    broker: &BrokerName,
    done: &str,
    node: u64,
    changed: &ChangeMembershipResponse,
    text: String,
) -> Report {
    let member = |node: &NodeStatus| {
        json!({
            "node_id": node.node_id,
            "raft_address": node.raft_address,
            "client_address": node.client_address,
            "voter": node.voter,
        })
    };
    let json = json!({
        "broker": broker.as_str(),
        "done": done,
        "node_id": node,
        "members": changed.members.iter().map(member).collect::<Vec<_>>(),
        "survives": changed.survives,
    });
    Report::new(json).line(text).line(changed.survives.clone())
}
