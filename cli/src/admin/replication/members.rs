//! addLearner, promote, demote, removePeer, replacePeer, updatePeer, drain.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    BrokerName,
    admin::{
        AddLearner as WireAddLearner, ChangeMembershipRequest, ChangeMembershipResponse,
        DrainRequest, NodeStatus, ReplacePeer, UpdatePeer, admin_client::AdminClient,
        change_membership_request::Change,
    },
};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{
    catch_up,
    raft_status::{self, Addresses},
};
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
            catch_up::wait(session, broker, node_id, self.catch_up.deadline()).await?;
            text.push_str(" and has caught up");
        }
        Ok(report(broker, "added", node_id, changed, text))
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
        Ok(report(broker, "promoted", node, changed, text))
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
        Ok(report(broker, texts.done, node, changed, text))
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
        let texts = RemovalTexts { question, done: "demoted", then: "is a learner now" };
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
        if !status.members.iter().any(|peer| catch_up::is_node(peer, with)) {
            let learner = WireAddLearner { node_id: with, raft_address: String::new() };
            apply(session, broker, Change::AddLearner(learner)).await?;
        }
        let swap = Change::Replace(ReplacePeer { old, with });
        let deadline = self.catch_up.deadline();
        let changed = apply_when_caught_up(session, broker, with, swap, deadline).await?;
        let text = format!("broker {broker}: node {with} has replaced node {old}");
        Ok(report(broker, "replaced", old, changed, text))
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
        Ok(report(broker, "updated", node_id, changed, text))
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

#[derive(Serialize)]
struct Drained<'a> {
    broker: &'a str,
    node_id: u64,
    drained: bool,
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
        let output = Drained { broker: broker.as_str(), node_id, drained: on };
        let says = if on { "is drained: it does not lead" } else { "may lead again" };
        Ok(Report::new(output).line(format!("broker {broker}: node {node_id} {says}")))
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
    session.call(ChangeMembershipRequest { broker_name, change: Some(change) }).await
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
        catch_up::wait(session, broker, node, deadline).await?;
        match apply(session, broker, change.clone()).await {
            Ok(changed) => return Ok(changed),
            Err(failure @ Failure::Rejected(_)) => return Err(failure.into()),
            Err(failure) if Instant::now() >= deadline => return Err(failure.into()),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

#[derive(Serialize)]
struct Changed<'a> {
    broker: &'a str,
    done: &'a str,
    node_id: u64,
    members: Vec<Member>,
    survives: &'a str,
}

#[derive(Serialize)]
struct Member {
    #[serde(flatten)]
    node: Addresses,
    voter: bool,
}

fn report(
    broker: &BrokerName,
    done: &str,
    node_id: u64,
    changed: ChangeMembershipResponse,
    text: String,
) -> Report {
    let mut members = Vec::new();
    for NodeStatus { node_id, raft_address, client_address, voter } in changed.members {
        members.push(Member { node: Addresses { node_id, raft_address, client_address }, voter });
    }

    let survives = &changed.survives;
    let output = Changed { broker: broker.as_str(), done, node_id, members, survives };
    Report::new(output).line(text).line(survives)
}
