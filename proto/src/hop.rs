//! Metadata that a node adds when it forwards a client's call.
//!
//! A call is forwarded at most once: a node that receives a marked call serves or rejects it.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use prost::Message;
use tonic::{
    Code, Status,
    metadata::{AsciiMetadataValue, MetadataMap},
};

use crate::{BrokerName, InvalidName, users::Grant};

/// Request header: the broker group whose leader the sender expects to reach.
pub const HOP: &str = "x-raftmq-hop";
/// Request header of a receive call: its [`CallId`].
pub const CALL: &str = "x-raftmq-call";
/// On a request: the client's principal and the permissions that it needs, a [`Grant`] in Base64.
pub const GRANT: &str = "x-raftmq-grant";
/// Error metadata: the request's outcome, `not-done` or `unknown`.
pub const OUTCOME: &str = "x-raftmq-fate";
/// Error metadata: `host:port` of the leader's client port.
pub const LEADER: &str = "x-raftmq-leader";

/// Identifies a receive call, so that its access point can report whether the response was
/// delivered. A retry at another node is a different call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId {
    /// The boot id of the access point.
    pub access_point: u64,
    /// Unique per call.
    pub number: u64,
}

/// Adds a call id to a forwarded request.
pub fn put_call_id(request: &mut MetadataMap, call_id: CallId) {
    let text = format!("{:x}-{:x}", call_id.access_point, call_id.number);
    request.insert(CALL, ascii(&text).expect("digits are ASCII"));
}

/// The id of a forwarded call; `None` if it is missing or malformed.
pub fn call_id(request: &MetadataMap) -> Option<CallId> {
    let (access_point, number) = request.get(CALL)?.to_str().ok()?.split_once('-')?;
    let hex = |digits| u64::from_str_radix(digits, 16).ok();
    Some(CallId { access_point: hex(access_point)?, number: hex(number)? })
}

/// Adds a client's grant to a forwarded request.
pub fn put_grant(request: &mut MetadataMap, grant: &Grant) {
    let text = STANDARD_NO_PAD.encode(grant.encode_to_vec());
    request.insert(GRANT, ascii(&text).expect("Base64 is ASCII"));
}

/// Reads the value of [`GRANT`].
pub fn grant(value: &[u8]) -> Option<Grant> {
    Grant::decode(&*STANDARD_NO_PAD.decode(value).ok()?).ok()
}

/// The outcome of a request that failed without a RocketMQ status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Not applied, and never will be. It can be retried, here or at the leader.
    NotDone,
    /// It may have been applied, or may still be.
    Unknown,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        match self {
            Self::NotDone => "not-done",
            Self::Unknown => "unknown",
        }
    }
}

/// Marks a request as forwarded to the group of this name.
pub fn mark(request: &mut MetadataMap, target: &BrokerName) {
    request.insert(HOP, ascii(target.as_str()).expect("broker names are ASCII"));
}

/// The target broker group of a forwarded request; `None` if it comes from a client.
pub fn target(request: &MetadataMap) -> Result<Option<BrokerName>, InvalidName> {
    match request.get(HOP) {
        // A non-ASCII value becomes the empty name, which fails to parse.
        Some(value) => value.to_str().unwrap_or_default().parse().map(Some),
        None => Ok(None),
    }
}

/// The error for a request that was not applied, with the leader's client address if known.
pub fn not_applied(why: &str, leader: Option<&str>) -> Status {
    unavailable(why, Outcome::NotDone, leader)
}

/// The error for a request whose outcome is unknown.
pub fn unknown(why: &str) -> Status {
    unavailable(why, Outcome::Unknown, None)
}

fn unavailable(why: &str, outcome: Outcome, leader: Option<&str>) -> Status {
    let mut metadata = MetadataMap::new();
    metadata.insert(OUTCOME, AsciiMetadataValue::from_static(outcome.as_str()));
    // An address that is not ASCII could not be dialled either.
    if let Some(leader) = leader.and_then(ascii) {
        metadata.insert(LEADER, leader);
    }
    Status::with_metadata(Code::Unavailable, why, metadata)
}

/// The outcome that an error reports; `None` if it has none, for instance because the connection
/// broke.
pub fn outcome(status: &Status) -> Option<Outcome> {
    let text = status.metadata().get(OUTCOME)?.to_str().ok()?;
    [Outcome::NotDone, Outcome::Unknown].into_iter().find(|outcome| outcome.as_str() == text)
}

/// The leader's client address, if the error has one.
pub fn leader(status: &Status) -> Option<&str> {
    status.metadata().get(LEADER)?.to_str().ok()
}

fn ascii(text: &str) -> Option<AsciiMetadataValue> {
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_back() {
        let broker: BrokerName = "broker-a".parse().unwrap();
        let mut request = MetadataMap::new();
        assert_eq!(target(&request), Ok(None));
        mark(&mut request, &broker);
        assert_eq!(target(&request), Ok(Some(broker)));
        request.insert(HOP, ascii("a/b").unwrap());
        assert!(target(&request).is_err());
    }

    #[test]
    fn the_name_of_a_call_is_read_back() {
        let mut request = MetadataMap::new();
        assert_eq!(call_id(&request), None);
        let id = CallId { access_point: u64::MAX, number: 7 };
        put_call_id(&mut request, id);
        assert_eq!(call_id(&request), Some(id));
        for odd in ["7", "-", "x-1", "1-"] {
            request.insert(CALL, ascii(odd).unwrap());
            assert_eq!(call_id(&request), None, "{odd}");
        }
    }

    #[test]
    fn a_refusal_tells_its_fate_and_the_leader() {
        let status = not_applied("not the leader", Some("10.0.0.2:8081"));
        assert_eq!(status.code(), Code::Unavailable);
        assert_eq!(outcome(&status), Some(Outcome::NotDone));
        assert_eq!(leader(&status), Some("10.0.0.2:8081"));

        let status = unknown("leadership lost while proposing");
        assert_eq!(outcome(&status), Some(Outcome::Unknown));
        assert_eq!(leader(&status), None);
    }

    #[test]
    fn a_broken_connection_tells_nothing() {
        assert_eq!(outcome(&Status::unavailable("connection reset")), None);
        let mut odd = not_applied("", None);
        odd.metadata_mut().insert(OUTCOME, ascii("maybe").unwrap());
        assert_eq!(outcome(&odd), None);
    }
}
