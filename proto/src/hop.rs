//! What nodes add to a client's call when one forwards it to another.
//!
//! A call is forwarded once at most: whoever receives it with the mark serves it or refuses it.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use prost::Message;
use tonic::{
    Code, Status,
    metadata::{AsciiMetadataValue, MetadataMap},
};

use crate::{BrokerName, InvalidName, users::Grant};

#[doc(hidden)]
pub use self::{
    OUTCOME as FATE, Outcome as Fate, call_id as call, not_applied as not_done, outcome as fate,
    put_call_id as name_call, target as asked,
};

/// On a request: the broker that the sender takes for the leader.
pub const HOP: &str = "x-raftmq-hop";
/// On a receive call: names it, see [`CallId`].
pub const CALL: &str = "x-raftmq-call";
/// On a request: the client's principal and the permissions that it needs, a [`Grant`] in Base64.
pub const GRANT: &str = "x-raftmq-grant";
/// On a refusal: how the request ended; `not-done` or `unknown`.
pub const OUTCOME: &str = "x-raftmq-fate";
/// On a refusal: `host:port` of the leader's client port.
pub const LEADER: &str = "x-raftmq-leader";

/// Names a receive call, so that its access point can say what became of the answer. An attempt at
/// another node is another call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId {
    /// The boot id of the access point.
    pub access_point: u64,
    /// Differs from call to call.
    pub number: u64,
}

/// Names a forwarded call.
pub fn put_call_id(request: &mut MetadataMap, call_id: CallId) {
    let text = format!("{:x}-{:x}", call_id.access_point, call_id.number);
    request.insert(CALL, ascii(&text).expect("digits are ASCII"));
}

/// The name of a forwarded call; `None` when it has none that can be read.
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

/// How a request ended that got no answer in RocketMQ's own words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It had no effect and never will: it can be tried again, here or at the leader.
    NotDone,
    /// It may have had its effect, or may yet have it.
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

/// The broker that a forwarded request is for; `None` when it comes from a client.
pub fn target(request: &MetadataMap) -> Result<Option<BrokerName>, InvalidName> {
    match request.get(HOP) {
        // What is not text cannot be a name, and an empty name says so.
        Some(value) => value.to_str().unwrap_or_default().parse().map(Some),
        None => Ok(None),
    }
}

/// The refusal of a request that had no effect, with the leader's client address if it is known.
pub fn not_applied(why: &str, leader: Option<&str>) -> Status {
    refuse(why, Outcome::NotDone, leader)
}

/// The refusal of a request that may have had its effect.
pub fn unknown(why: &str) -> Status {
    refuse(why, Outcome::Unknown, None)
}

fn refuse(why: &str, outcome: Outcome, leader: Option<&str>) -> Status {
    let mut metadata = MetadataMap::new();
    metadata.insert(OUTCOME, AsciiMetadataValue::from_static(outcome.as_str()));
    // An address that is not ASCII could not be dialled either.
    if let Some(leader) = leader.and_then(ascii) {
        metadata.insert(LEADER, leader);
    }
    Status::with_metadata(Code::Unavailable, why, metadata)
}

/// What a refusal says of the request's end; `None` when it says nothing, for instance because the
/// connection broke.
pub fn outcome(refusal: &Status) -> Option<Outcome> {
    let text = refusal.metadata().get(OUTCOME)?.to_str().ok()?;
    [Outcome::NotDone, Outcome::Unknown].into_iter().find(|outcome| outcome.as_str() == text)
}

/// The leader's client address, if the refusal names it.
pub fn leader(refusal: &Status) -> Option<&str> {
    refusal.metadata().get(LEADER)?.to_str().ok()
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
        let refusal = not_applied("not the leader", Some("10.0.0.2:8081"));
        assert_eq!(refusal.code(), Code::Unavailable);
        assert_eq!(outcome(&refusal), Some(Outcome::NotDone));
        assert_eq!(leader(&refusal), Some("10.0.0.2:8081"));

        let refusal = unknown("leadership lost while proposing");
        assert_eq!(outcome(&refusal), Some(Outcome::Unknown));
        assert_eq!(leader(&refusal), None);
    }

    #[test]
    fn a_broken_connection_tells_nothing() {
        assert_eq!(outcome(&Status::unavailable("connection reset")), None);
        let mut odd = not_applied("", None);
        odd.metadata_mut().insert(OUTCOME, ascii("maybe").unwrap());
        assert_eq!(outcome(&odd), None);
    }
}
