//! The response of a broker's status endpoint.

use std::fmt;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::db::http;

/// The role of a replica in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Learner,
    Candidate,
}

/// One `/status` response. Positions are log indexes, and 0 before the first entry.
#[derive(Debug, Clone, Deserialize)]
pub struct Status {
    pub broker_name: String,
    pub node_id: u64,
    pub group_id: Value,
    pub role: Role,
    pub term: u64,
    #[serde(default)]
    pub leader_id: Option<u64>,
    #[serde(deserialize_with = "index")]
    pub purged: u64,
    #[serde(deserialize_with = "index")]
    pub applied: u64,
    #[serde(deserialize_with = "index")]
    pub committed: u64,
    #[serde(deserialize_with = "index")]
    pub last: u64,
    pub members: Vec<Value>,
}

impl Status {
    /// Blocks for at most a few seconds.
    pub fn of(metrics: SocketAddr) -> Result<Self> {
        let body = http::get(metrics, "/status")?;
        let status: Self = serde_json::from_str(&body).with_context(|| body)?;
        assert!(
            status.purged <= status.applied
                && status.applied <= status.committed
                && status.committed <= status.last,
            "purged <= applied <= committed <= last does not hold: {status}"
        );
        Ok(status)
    }
}

/// The index and status of the leader with the highest term: a deposed leader may still report its
/// old role. Nodes that did not respond are `None`.
#[must_use]
pub fn leader(statuses: &[Option<Status>]) -> Option<(usize, &Status)> {
    let responses = statuses.iter().enumerate().filter_map(|(i, s)| Some((i, s.as_ref()?)));
    responses.filter(|(_, s)| s.role == Role::Leader).max_by_key(|(_, s)| s.term)
}

/// The condition that a starting broker is waiting for. `None` for any other response, or none.
/// Blocks for at most a few seconds.
pub fn starting(metrics: SocketAddr) -> Option<String> {
    let body: Value = serde_json::from_str(&http::get(metrics, "/status").ok()?).ok()?;
    Some(body.get("starting")?.as_str()?.to_owned())
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{} {:?} term {} leader {:?} purged {} applied {} committed {} last {}",
            self.broker_name,
            self.node_id,
            self.role,
            self.term,
            self.leader_id,
            self.purged,
            self.applied,
            self.committed,
            self.last
        )
    }
}

/// An index, or null before the first entry.
fn index<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Ok(Option::<u64>::deserialize(from)?.unwrap_or(0))
}
