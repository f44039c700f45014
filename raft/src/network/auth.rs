//! Authentication of Raft RPCs. Every request names its sender, recipient and group in metadata,
//! and is signed if there is a shared secret. It also lists the sender's wire versions: any request
//! from a release with no version in common with this one is refused.
//!
//! The signature is `HMAC-SHA256(secret, method, from, to, broker, group, nonce)`, each field
//! preceded by its length. It keeps unknown and misconfigured nodes out. It can be replayed; the
//! broker's port prevents that with a handshake on each connection, and adds TLS.

use std::sync::{Arc, OnceLock};

use hmac::{Hmac, KeyInit, Mac};
use proto::wire::{self, Mismatch, Versions};
use sha2::Sha256;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use crate::connections::{Peer, Purpose};
use crate::{GroupId, NodeId, Secret};

const FROM: &str = "raftmq-from";
const TO: &str = "raftmq-to";
const BROKER: &str = "raftmq-broker";
const GROUP: &str = "raftmq-group";
const NONCE: &str = "raftmq-nonce";
const CODE: &str = "raftmq-code";
/// `OLDEST-NEWEST`, in requests and in version refusals. It is not signed: tampering can only
/// cause a refusal.
const WIRE: &str = "raftmq-wire";

/// Bytes of randomness in a nonce.
pub(crate) const NONCE_LEN: usize = 16;

/// The RPCs on the Raft port, and the term probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Hello,
    Invite,
    Join,
    Watch,
    Append,
    Heartbeat,
    Vote,
    PreVote,
    TransferLeader,
    Snapshot,
    Fetch,
    Refill,
    Witness,
    Probe,
    Describe,
    JoinAsStandby,
    Switch,
}

impl From<Purpose> for Method {
    fn from(purpose: Purpose) -> Method {
        match purpose {
            Purpose::Append => Method::Append,
            Purpose::Probe => Method::Probe,
        }
    }
}

impl Method {
    fn name(self) -> &'static str {
        match self {
            Method::Hello => "Hello",
            Method::Invite => "Invite",
            Method::Join => "Join",
            Method::Watch => "Watch",
            Method::Append => "Append",
            Method::Heartbeat => "Heartbeat",
            Method::Vote => "Vote",
            Method::PreVote => "PreVote",
            Method::TransferLeader => "TransferLeader",
            Method::Snapshot => "Snapshot",
            Method::Fetch => "Fetch",
            Method::Refill => "Refill",
            Method::Witness => "Witness",
            Method::Probe => "Probe",
            Method::Describe => "Describe",
            Method::JoinAsStandby => "JoinAsStandby",
            Method::Switch => "Switch",
        }
    }

    /// Whether nodes use this RPC before they share a group, or with a node of unknown id;
    /// its handler then validates the content.
    fn before_group(self) -> bool {
        match self {
            Method::Hello
            | Method::Invite
            | Method::Join
            | Method::JoinAsStandby
            | Method::Describe => true,
            Method::Watch
            | Method::Append
            | Method::Heartbeat
            | Method::Vote
            | Method::PreVote
            | Method::TransferLeader
            | Method::Snapshot
            | Method::Fetch
            | Method::Refill
            | Method::Witness
            | Method::Probe
            | Method::Switch => false,
        }
    }
}

/// Signs this node's requests, and verifies incoming ones.
#[derive(Debug, Clone)]
pub(crate) struct Credentials {
    node: NodeId,
    broker_name: Arc<str>,
    secret: Option<Secret>,
    /// Set once the node belongs to a group.
    group: Arc<OnceLock<GroupId>>,
}

impl Credentials {
    pub(crate) fn new(
        node: NodeId,
        broker_name: &str,
        secret: Option<Secret>,
        group: Arc<OnceLock<GroupId>>,
    ) -> Credentials {
        Credentials { node, broker_name: broker_name.into(), secret, group }
    }

    /// These credentials, for a request that does not name its sender.
    pub(crate) fn anonymous(&self) -> Credentials {
        Credentials { node: NodeId::UNASSIGNED, ..self.clone() }
    }

    /// Adds the authentication metadata to a request for `to`.
    pub(crate) fn sign<T>(&self, request: &mut Request<T>, to: NodeId, method: Method) {
        let claim = Claim {
            method,
            from: self.node.to_string(),
            to: to.to_string(),
            broker: self.broker_name.to_string(),
            group: self.group.get().map(GroupId::to_string).unwrap_or_default(),
            nonce: hex::encode(nonce()),
        };
        let code = self.secret.as_ref().map(|secret| hex::encode(claim.code(secret)));
        let wire = Some(versions_text(wire::supported()));
        let metadata = request.metadata_mut();
        let fields = [
            (FROM, Some(claim.from)),
            (TO, Some(claim.to)),
            (BROKER, Some(claim.broker)),
            (GROUP, Some(claim.group)),
            (NONCE, Some(claim.nonce)),
            (CODE, code),
            (WIRE, wire),
        ];
        for (name, value) in fields {
            // A non-ASCII broker name is not valid metadata; the peer then refuses the request.
            if let Some(Ok(value)) = value.map(|value| value.parse()) {
                metadata.insert(name, value);
            }
        }
    }

    /// Authenticates a request, and returns its sender.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`: the secrets differ, or one side has none. `PERMISSION_DENIED`: no secret,
    /// and not a loopback address. `FAILED_PRECONDITION`: meant for another node or group, or sent
    /// by an incompatible release, see [`mismatch`].
    pub(crate) fn authenticate<T>(
        &self,
        request: &Request<T>,
        method: Method,
    ) -> Result<NodeId, Status> {
        let plain = || Peer { address: request.remote_addr(), authenticated: false };
        let peer = request.extensions().get().copied().unwrap_or_else(plain);
        self.verify(request.metadata(), peer, method)
    }

    fn verify(&self, metadata: &MetadataMap, peer: Peer, method: Method) -> Result<NodeId, Status> {
        let claim = Claim::read(metadata, method)?;
        self.check_secret(&claim, metadata, peer)?;
        let from = claim.from.parse().map_err(|_invalid| Status::invalid_argument(FROM))?;
        wire::supported().negotiate(versions_in(metadata)?).map_err(refused)?;
        if method.before_group() {
            return Ok(NodeId(from));
        }
        let expected = [
            ("node", self.node.to_string(), &claim.to),
            ("broker", self.broker_name.to_string(), &claim.broker),
            ("group", self.group.get().map(GroupId::to_string).unwrap_or_default(), &claim.group),
        ];
        for (what, ours, theirs) in expected {
            if ours != *theirs || ours.is_empty() {
                let text = format!("this is {what} {ours:?}, the call is for {theirs:?}");
                return Err(Status::failed_precondition(text));
            }
        }
        Ok(NodeId(from))
    }

    fn check_secret(
        &self,
        claim: &Claim,
        metadata: &MetadataMap,
        peer: Peer,
    ) -> Result<(), Status> {
        let code = metadata.get(CODE).and_then(|code| code.to_str().ok());
        match (&self.secret, code) {
            (Some(secret), Some(code)) if claim.is_signed_with(secret, code) => Ok(()),
            (Some(_), Some(_)) => Err(Status::unauthenticated("another secret")),
            (Some(_), None) => Err(Status::unauthenticated("this node asks for a secret")),
            (None, Some(_)) => Err(Status::unauthenticated("this node has no secret")),
            (None, None) if peer.authenticated => Ok(()),
            (None, None) if peer.address.is_some_and(|peer| peer.ip().is_loopback()) => Ok(()),
            (None, None) => Err(Status::permission_denied(
                "without a shared secret only peers on loopback addresses are accepted",
            )),
        }
    }

    /// The HMAC token for `nonce`, which proves that this node knows the secret; empty without one.
    pub(crate) fn token(&self, nonce: &[u8]) -> Vec<u8> {
        let Some(secret) = &self.secret else { return Vec::new() };
        self.token_mac(secret, self.node, nonce).finalize().into_bytes().to_vec()
    }

    /// Whether `token` is `peer`'s valid HMAC token for `nonce`.
    pub(crate) fn is_valid_token(&self, peer: NodeId, nonce: &[u8], token: &[u8]) -> bool {
        match &self.secret {
            Some(secret) => self.token_mac(secret, peer, nonce).verify_slice(token).is_ok(),
            None => token.is_empty(),
        }
    }

    fn token_mac(&self, secret: &Secret, node: NodeId, nonce: &[u8]) -> Hmac<Sha256> {
        keyed(secret, &[b"raftmq proof 1", node.to_string().as_bytes(), nonce])
    }
}

fn versions_text(versions: Versions) -> String {
    format!("{}-{}", versions.oldest(), versions.newest())
}

fn versions_in(metadata: &MetadataMap) -> Result<Versions, Status> {
    let advertised = metadata.get(WIRE).and_then(|value| value.to_str().ok()?.split_once('-'));
    let read = advertised.and_then(|(oldest, newest)| {
        Some(Versions::advertised(oldest.parse().ok()?, newest.parse().ok()?))
    });
    read.ok_or_else(|| Status::invalid_argument(WIRE))
}

/// The error for a caller with incompatible wire versions.
fn refused(mismatch: Mismatch) -> Status {
    let text = format!("the caller has an incompatible protocol version: {mismatch}");
    let mut refusal = Status::failed_precondition(text);
    let versions = versions_text(mismatch.ours).parse().expect("digits");
    refusal.metadata_mut().insert(WIRE, versions);
    refusal
}

/// The version mismatch, from this node's side, if that is why a peer refused a request.
pub(crate) fn mismatch(refusal: &Status) -> Option<Mismatch> {
    wire::supported().negotiate(versions_in(refusal.metadata()).ok()?).err()
}

/// The signed metadata of a request.
#[derive(Debug)]
struct Claim {
    method: Method,
    from: String,
    to: String,
    broker: String,
    group: String,
    nonce: String,
}

impl Claim {
    fn read(metadata: &MetadataMap, method: Method) -> Result<Claim, Status> {
        let text = |name: &'static str| {
            let value = metadata.get(name).and_then(|value| value.to_str().ok());
            value.map(str::to_owned).ok_or_else(|| Status::unauthenticated(name))
        };
        Ok(Claim {
            method,
            from: text(FROM)?,
            to: text(TO)?,
            broker: text(BROKER)?,
            group: text(GROUP)?,
            nonce: text(NONCE)?,
        })
    }

    fn keyed(&self, secret: &Secret) -> Hmac<Sha256> {
        keyed(
            secret,
            &[
                b"raftmq call 1",
                self.method.name().as_bytes(),
                self.from.as_bytes(),
                self.to.as_bytes(),
                self.broker.as_bytes(),
                self.group.as_bytes(),
                self.nonce.as_bytes(),
            ],
        )
    }

    fn code(&self, secret: &Secret) -> Vec<u8> {
        self.keyed(secret).finalize().into_bytes().to_vec()
    }

    fn is_signed_with(&self, secret: &Secret, code: &str) -> bool {
        hex::decode(code).is_ok_and(|code| self.keyed(secret).verify_slice(&code).is_ok())
    }
}

fn keyed(secret: &Secret, fields: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac =
        Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of every length");
    for field in fields {
        mac.update(&(field.len() as u64).to_le_bytes());
        mac.update(field);
    }
    mac
}

pub(crate) fn nonce() -> [u8; NONCE_LEN] {
    rand::random()
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    use tonic::Code;

    use super::*;

    const LOOPBACK: Peer = at(Ipv4Addr::LOCALHOST);
    const REMOTE: Peer = at(Ipv4Addr::new(192, 0, 2, 1));

    const fn at(ip: Ipv4Addr) -> Peer {
        Peer { address: Some(SocketAddr::new(IpAddr::V4(ip), 1)), authenticated: false }
    }

    fn node(id: u64, secret: Option<&str>, group: Option<u128>) -> Credentials {
        let cell = Arc::new(OnceLock::new());
        if let Some(group) = group {
            cell.set(GroupId(group)).unwrap();
        }
        let secret = secret.map(|text| Secret::new(text.as_bytes()).unwrap());
        Credentials::new(NodeId(id), "broker-a", secret, cell)
    }

    fn call(from: &Credentials, to: &Credentials, peer: Peer) -> Result<NodeId, Code> {
        let mut request = Request::new(());
        from.sign(&mut request, to.node, Method::Append);
        to.verify(request.metadata(), peer, Method::Append).map_err(|status| status.code())
    }

    const SECRET: &str = "0123456789abcdef";
    const OTHER_SECRET: &str = "fedcba9876543210";

    #[test]
    fn members_with_the_same_secret_are_admitted_from_everywhere() {
        let one = node(1, Some(SECRET), Some(7));
        let two = node(2, Some(SECRET), Some(7));
        assert_eq!(call(&one, &two, REMOTE), Ok(NodeId(1)));
    }

    #[test]
    fn without_a_secret_only_loopback_and_authenticated_nodes_are_admitted() {
        let one = node(1, None, Some(7));
        let two = node(2, None, Some(7));
        assert_eq!(call(&one, &two, LOOPBACK), Ok(NodeId(1)));
        assert_eq!(call(&one, &two, REMOTE), Err(Code::PermissionDenied));
        assert_eq!(call(&one, &two, Peer { address: None, ..REMOTE }), Err(Code::PermissionDenied));
        assert_eq!(call(&one, &two, Peer { authenticated: true, ..REMOTE }), Ok(NodeId(1)));
    }

    #[test]
    fn a_wrong_a_missing_and_an_unexpected_secret_are_refused() {
        let group = Some(7);
        let with = node(2, Some(SECRET), group);
        let without = node(2, None, group);
        let wrong = call(&node(1, Some(OTHER_SECRET), group), &with, LOOPBACK);
        assert_eq!(wrong, Err(Code::Unauthenticated));
        assert_eq!(call(&node(1, None, group), &with, LOOPBACK), Err(Code::Unauthenticated));
        let unexpected = call(&node(1, Some(SECRET), group), &without, LOOPBACK);
        assert_eq!(unexpected, Err(Code::Unauthenticated));
    }

    #[test]
    fn a_call_of_a_release_with_other_wire_versions_is_refused_whatever_it_asks() {
        let one = node(1, Some(SECRET), Some(7));
        let two = node(2, Some(SECRET), Some(7));
        for method in [Method::Hello, Method::Join, Method::Append, Method::Vote, Method::Refill] {
            let call = |wire: Option<&str>| {
                let mut request = Request::new(());
                one.sign(&mut request, two.node, method);
                let advertised = request.metadata_mut().remove(WIRE);
                assert_eq!(advertised.unwrap().to_str().unwrap(), "1-1");
                if let Some(wire) = wire {
                    request.metadata_mut().insert(WIRE, wire.parse().unwrap());
                }
                two.verify(request.metadata(), LOOPBACK, method)
            };
            assert_eq!(call(None).unwrap_err().code(), Code::InvalidArgument);
            assert_eq!(call(Some("1-2")).unwrap(), NodeId(1));
            let refusal = call(Some("2-3")).unwrap_err();
            assert_eq!(refusal.code(), Code::FailedPrecondition);
            assert!(refusal.message().contains("speaks wire versions 2 to 3, and this release 1"));
            assert_eq!(call(Some("two")).unwrap_err().code(), Code::InvalidArgument);
        }
    }

    #[test]
    fn the_caller_learns_from_a_refusal_which_versions_the_other_speaks() {
        let mismatch_with = |ours: Versions| {
            let theirs = Versions::advertised(1, 1);
            mismatch(&refused(ours.negotiate(theirs).unwrap_err()))
        };
        let newer = Versions::advertised(4, 5);
        let seen = mismatch_with(newer).unwrap();
        assert_eq!((seen.theirs, seen.ours), (newer, wire::supported()));
        assert_eq!(mismatch(&Status::failed_precondition("another group")), None);
    }

    #[test]
    fn another_group_and_a_node_without_one_are_refused() {
        let two = node(2, Some(SECRET), Some(7));
        let other = call(&node(1, Some(SECRET), Some(8)), &two, LOOPBACK);
        assert_eq!(other, Err(Code::FailedPrecondition));
        let none = call(&node(1, Some(SECRET), None), &node(2, Some(SECRET), None), LOOPBACK);
        assert_eq!(none, Err(Code::FailedPrecondition));
    }

    #[test]
    fn a_code_is_good_for_one_method_and_one_addressee() {
        let one = node(1, Some(SECRET), Some(7));
        let two = node(2, Some(SECRET), Some(7));
        let mut request = Request::new(());
        one.sign(&mut request, two.node, Method::Heartbeat);
        let refused = two.verify(request.metadata(), LOOPBACK, Method::Append).unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated);

        let three = node(3, Some(SECRET), Some(7));
        let refused = three.verify(request.metadata(), LOOPBACK, Method::Heartbeat).unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition);
    }

    #[test]
    fn a_peer_proves_the_secret_for_the_callers_nonce() {
        let one = node(1, Some(SECRET), None);
        let two = node(2, Some(SECRET), None);
        let liar = node(2, Some(OTHER_SECRET), None);
        let asked = nonce();
        assert!(one.is_valid_token(NodeId(2), &asked, &two.token(&asked)));
        assert!(!one.is_valid_token(NodeId(2), &nonce(), &two.token(&asked)));
        assert!(!one.is_valid_token(NodeId(2), &asked, &liar.token(&asked)));
        assert!(!one.is_valid_token(NodeId(2), &asked, b""));
    }
}
