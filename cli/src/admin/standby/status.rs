//! standbyStatus.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::standby::standing_name;
use proto::standby_rpc::{self, GetStatusResponse, Loss, Standing};
use serde::Serialize;

use super::groups::{Group, Replica, Selection};
use crate::admin::session::Session;
use crate::admin::ui::time::{format_time, heading};
use crate::output::{Report, Rows};

const SUPERSEDED: &str = "is superseded; see exportLostMessages and rejoinStandby";

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    selection: Selection,
}

#[derive(Serialize)]
struct Statuses<'a> {
    brokers: Vec<BrokerStatus<'a>>,
    errors: &'a [String],
    without_standby: Vec<&'a String>,
}

#[derive(Serialize)]
struct BrokerStatus<'a> {
    broker: &'a str,
    leader_id: u64,
    loss: Option<LossOutput>,
    standbys: Vec<Standby<'a>>,
    superseded: Vec<u64>,
    limit_warnings: Vec<String>,
}

#[derive(Serialize)]
struct Standby<'a> {
    node_id: u64,
    raft_address: &'a str,
    client_address: &'a str,
    standing: &'a str,
    connected: bool,
    complete: bool,
    last_index: Option<u64>,
    loss: Option<LossOutput>,
    tier_error: &'a str,
    /// They are null if they are unknown.
    shorter_limits: Option<&'a [String]>,
}

#[derive(Serialize)]
pub(super) struct LossOutput {
    lag_ms: u64,
    messages: u64,
    lower_bound: bool,
    complete_until_ms: u64,
}

impl From<Loss> for LossOutput {
    fn from(Loss { lag_ms, messages, is_lower_bound, complete_until_ms }: Loss) -> Self {
        Self { lag_ms, messages, lower_bound: is_lower_bound, complete_until_ms }
    }
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let groups = self.selection.groups(session).await?;
        let statuses = join_all(groups.iter().map(|group| status_of(session, group))).await;
        let mut rows = loss_rows();
        let mut notes = Vec::new();
        let mut brokers = Vec::new();
        let mut errors = Vec::new();
        for (group @ Group { name, .. }, status) in groups.iter().zip(&statuses) {
            let superseded = Vec::from_iter(group.superseded().map(|replica| replica.node.node_id));
            notes.extend(superseded.iter().map(|id| format!("{name}: node {id} {SUPERSEDED}")));
            notes.extend(group.replicas.iter().filter_map(|replica| unfinished(group, replica)));
            match status {
                Ok(status) => {
                    push_loss(&mut rows, status);
                    notes.extend(status.standbys.iter().filter_map(|one| problem(name, one)));
                    notes.extend(limit_notes(status));
                    brokers.push(broker_status(status, superseded));
                }
                Err(error) => errors.push(format!("{name}: {error:#}")),
            }
        }

        let alone = brokers.iter().filter(|one| one.standbys.is_empty()).map(|one| one.broker);
        let missing = super::missing::notes(session, &self.selection, alone).await?;
        notes.extend(missing.values().cloned());

        let without_standby = missing.keys().collect();
        let report = Report::new(Statuses { brokers, errors: &errors, without_standby }).rows(rows);
        let report = notes.into_iter().fold(report, Report::line);
        Ok(if errors.is_empty() { report } else { report.not_done(errors.join("; ")) })
    }
}

/// A note on a replica of the active region that a failover keeps from serving.
fn unfinished(group: &Group, replica: &Replica) -> Option<String> {
    let id = replica.node.node_id;
    if replica.standing() != Standing::Promoting || !group.is_active_member(id) {
        return None;
    }

    let problem = if replica.status.replica.as_ref()?.is_waiting {
        "waits, because the other region goes on; run resumeRegion there, \
         or promoteStandby --force here"
    } else {
        "is in an unfinished failover; use resumeRegion"
    };
    Some(format!("{}: node {id} {problem}", group.name))
}

/// From a standby if this NameServer has one, so that it works without the active region.
async fn status_of(session: &Session, group: &Group) -> Result<GetStatusResponse> {
    let is_standby = |replica: &&Replica| {
        replica.standing() != Standing::Superseded && !group.is_active_member(replica.node.node_id)
    };
    if let Some(standby) = group.replicas.iter().find(is_standby) {
        return Ok(standby.status.clone());
    }
    let from_leader = match group.leader() {
        Some(leader) => Replica::reach(session, leader).await,
        None => Err(anyhow::anyhow!("it has no leader, and no standby responds")),
    };
    let fallback =
        |error| group.replicas.first().map(|replica| replica.status.clone()).ok_or(error);
    from_leader.map(|leader| leader.status).or_else(fallback)
}

pub(super) fn loss_rows() -> Rows {
    Rows::new([
        "broker",
        "leader",
        "standbys up",
        "lag",
        "missing messages",
        heading("complete until (UTC)"),
    ])
}

pub(super) fn push_loss(rows: &mut Rows, status: &GetStatusResponse) {
    let leader = status.view.as_ref().map_or(0, |view| view.leader_id);
    let up = status.standbys.iter().filter(|standby| standby.is_connected).count();
    let absent = if status.standbys.is_empty() { "-" } else { "unknown" };
    let of_loss = |text: fn(Loss) -> String| status.loss.map_or_else(|| absent.to_owned(), text);
    rows.push([
        status.broker_name.clone(),
        if leader == 0 { "out of reach".to_owned() } else { format!("node {leader}") },
        format!("{up} of {}", status.standbys.len()),
        of_loss(|loss| format!("{:.1} s", loss.lag_ms as f64 / 1e3)),
        of_loss(|loss| {
            format!("{}{}", loss.messages, if loss.is_lower_bound { " or more" } else { "" })
        }),
        of_loss(|loss| format_time(loss.complete_until_ms)),
    ]);
}

/// What an operator should know about one standby.
pub(super) fn problem(broker: &str, standby: &standby_rpc::Replica) -> Option<String> {
    let problem = match standby.standing() {
        _ if !standby.is_connected => "does not respond".to_owned(),
        Standing::Promoting => {
            "is in an unfinished failover; repeat promoteStandby, or call it off with resumeRegion"
                .to_owned()
        }
        Standing::Superseded => SUPERSEDED.to_owned(),
        Standing::Active => "has missed a switch, or was promoted".to_owned(),
        _ if !standby.is_complete => "has no whole copy yet".to_owned(),
        _ if !standby.tier_error.is_empty() => {
            format!("cannot use tiered storage: {}", standby.tier_error)
        }
        _ => return None,
    };
    Some(format!("{broker}: node {} at {} {problem}", standby.node_id, standby.raft_address))
}

/// A line for each standby whose limits are shorter or unknown, and one for a promoted replica that
/// still has shorter ones.
pub(super) fn limit_notes(status: &GetStatusResponse) -> Vec<String> {
    let standbys = status.standbys.iter().filter(|standby| standby.is_connected);
    let active = status
        .replica
        .iter()
        .filter(|replica| replica.standing() == Standing::Active && replica.limits_compared);

    let mut notes = Vec::new();
    for replica in standbys.chain(active) {
        let node = format!("{}: node {}", status.broker_name, replica.node_id);
        if !replica.limits_compared {
            notes.push(format!(
                "{node} has not compared its retention limits, which needs feature level 10; after \
                 a failover its own may apply"
            ));
        } else if !replica.shorter_limits.is_empty() {
            let limits = replica.shorter_limits.join(", ");
            notes.push(format!(
                "{node} has shorter limits, which a failover does not apply: {limits}"
            ));
        }
    }
    notes
}

fn broker_status<'a>(status: &'a GetStatusResponse, superseded: Vec<u64>) -> BrokerStatus<'a> {
    let standby = |standby: &'a standby_rpc::Replica| Standby {
        node_id: standby.node_id,
        raft_address: &standby.raft_address,
        client_address: &standby.client_address,
        standing: standing_name(standby.standing()),
        connected: standby.is_connected,
        complete: standby.is_complete,
        last_index: standby.last.map(|id| id.index),
        loss: standby.loss.map(LossOutput::from),
        tier_error: &standby.tier_error,
        shorter_limits: (standby.is_connected && standby.limits_compared)
            .then_some(&standby.shorter_limits),
    };
    BrokerStatus {
        broker: &status.broker_name,
        leader_id: status.view.as_ref().map_or(0, |view| view.leader_id),
        loss: status.loss.map(LossOutput::from),
        standbys: status.standbys.iter().map(standby).collect(),
        superseded,
        limit_warnings: limit_notes(status),
    }
}
