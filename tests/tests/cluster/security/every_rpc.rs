//! Every RPC of every service, at every kind of node, by every kind of caller.

use std::error::Error as _;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gateway_core::transport::{Settings, Transport};
use prost::Message as _;
use proto::standby_rpc::PromoteRequest;
use raftmq_client::Credentials;
use tests::security::Secured;
use tests::{Cluster, eventually};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::raw::{Call, GROUP, TOPIC, all_calls};
use super::{DEADLINE, client, until_sent};

/// Parts of the paths that only nodes may call.
const NODES: [&str; 17] = [
    ".Acks/",
    ".ClassicCalls/",
    ".ClassicPulls/",
    ".Handover/",
    ".ReplicaReads/",
    ".Denials/",
    ".Succession/",
    ".Forward/",
    ".Operations/",
    ".Raft/",
    ".Regions/",
    ".Registrations/",
    ".Sessions/",
    ".UserRecords/",
    "/Register",
    "/ReportStandbys",
    "/Unregister",
];
/// Those of the Raft port.
const RAFT_PORT: [&str; 2] = [".Raft/", ".Regions/"];
/// Parts of the paths that only super users may call.
const SUPER_USERS: [&str; 8] = [
    ".Backup/",
    "/ChangeUser",
    ".Standby/Promote",
    ".Standby/ReadLostMessages",
    ".Standby/RecordExport",
    ".Standby/Rejoin",
    ".Standby/Resume",
    ".Standby/Switch",
];
/// Any user may call these, and sees only its own resources.
const LISTINGS: [&str; 8] = [
    ".Registry/Snapshot",
    ".Registry/Watch",
    "/ListTopics",
    "/ListGroups",
    "/ListConnections",
    "/ListConsumerConnection",
    "/ClusterStatus",
    "/DescribeReplicas",
];

const RESUME: &str = "/raftmq.standby.v1.Standby/Resume";

/// A long poll or a stream that stays open for so long was not refused.
const OPEN: Duration = Duration::from_millis(700);

#[derive(Debug, PartialEq)]
enum Outcome {
    Refused,
    /// This kind of node does not have the service.
    Absent,
    /// The connection was closed.
    Closed,
    Served(Bytes),
}

fn outcome(result: Result<Bytes, Status>) -> Outcome {
    // Field 1 of a status, UNAUTHORIZED.
    const UNAUTHORIZED: &[u8] = b"\x08\xa4\xb9\x02";
    const TEXTS: [&str; 3] = ["authentication failed", "no permission", "only nodes with"];
    match result {
        Ok(response) if contains(&response, UNAUTHORIZED) => Outcome::Refused,
        Ok(response) => Outcome::Served(response),
        Err(status) if TEXTS.iter().any(|text| status.message().starts_with(text)) => {
            Outcome::Refused
        }
        Err(status) if status.code() == Code::Unimplemented => Outcome::Absent,
        Err(status) if status.source().is_some() => Outcome::Closed,
        Err(status) => Outcome::Served(status.message().to_owned().into()),
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn is_in(call: &Call, parts: &[&str]) -> bool {
    parts.iter().any(|part| call.path.contains(part))
}

fn endpoint(address: SocketAddr) -> Endpoint {
    Endpoint::from_shared(format!("http://{address}")).expect("an address")
}

async fn try_call(
    call: &Call,
    channel: &Channel,
    user: Option<&Credentials>,
    headers: &[(&'static str, &str)],
) -> Outcome {
    let result = tokio::time::timeout(DEADLINE, call.make(channel.clone(), user, headers)).await;
    outcome(result.unwrap_or_else(|_| panic!("{} gives no response", call.path)))
}

/// A channel that does the node handshake with this secret, and stays usable if that fails.
fn as_node(secret_file: std::path::PathBuf, address: SocketAddr) -> Channel {
    let settings =
        Settings { secret_file: Some(secret_file), require_secret: true, ..Default::default() };
    Transport::load(settings).expect("a secret").channel(&endpoint(address))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_is_refused_without_the_right_credentials_and_served_with_them() {
    let secured = Secured::start(Cluster::of(3), &[]).await;
    let cluster = &secured.cluster;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 2")).await;
    secured.admin(&format!("updateSubGroup -g {GROUP}")).await;
    let tenant = secured.user("tenant", &["Topic:other*", "Group:other*"]).await;
    let owner = secured.user("owner", &["Topic:orders", "Group:billing", "Cluster:*"]).await;
    let wrong = Credentials::new("owner", "a guess");
    let other_secret = secured.file("other.secret");
    std::fs::write(&other_secret, "the secret of another cluster").expect("a file");
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let nameserver = cluster.nameservers[0].address;
    let access_points = [leader.addresses.client, follower.addresses.client, nameserver];
    // No send yet: its count would reach the state a moment later.
    for address in access_points {
        let rpc = client(address, &owner);
        eventually("the owner is known", tests::cluster::ELECTION, async || {
            rpc.query_route(TOPIC).await.map_err(|error| error.to_string())
        })
        .await;
    }
    let calls = all_calls();
    assert!(calls.len() > 75, "{} RPCs", calls.len());

    let state = async || {
        cluster.replicas_agree().await;
        (
            leader.digest().await.expect("a digest"),
            cluster.nameservers[0].status().await.expect("routes"),
        )
    };
    let began = std::time::Instant::now();
    let before = state().await;
    for address in access_points {
        let channel = endpoint(address).connect_lazy();
        for call in &calls {
            let path = &call.path;
            for user in [None, Some(&wrong), Some(&tenant)] {
                match try_call(call, &channel, user, &[]).await {
                    Outcome::Refused => {}
                    Outcome::Absent if user == Some(&tenant) && is_in(call, &LISTINGS) => {
                        assert!(address != nameserver && is_in(call, &[".Registry/"]), "{path}");
                    }
                    Outcome::Served(listing) if user == Some(&tenant) && is_in(call, &LISTINGS) => {
                        let leaks =
                            [TOPIC, GROUP].iter().any(|name| contains(&listing, name.as_bytes()));
                        assert!(!leaks, "{path} at {address} shows {listing:?}");
                    }
                    other => panic!("{path} at {address} as {user:?}: {other:?}"),
                }
            }
            // Neither a header nor the highest rights make a client a node.
            let admin = Some(&secured.admin);
            let hop = try_call(call, &channel, admin, &[("x-raftmq-hop", "broker-a")]).await;
            assert_eq!(hop, Outcome::Refused, "{path} at {address} as forwarded");
            if is_in(call, &NODES) {
                assert_eq!(try_call(call, &channel, admin, &[]).await, Outcome::Refused, "{path}");
            } else if is_in(call, &SUPER_USERS) {
                assert_eq!(
                    try_call(call, &channel, Some(&owner), &[]).await,
                    Outcome::Refused,
                    "{path}"
                );
            }
        }
        let foreign_node = as_node(other_secret.clone(), address);
        assert_eq!(try_call(&calls[0], &foreign_node, None, &[]).await, Outcome::Closed);
    }
    let raft_calls = || calls.iter().filter(|call| is_in(call, &RAFT_PORT));
    for address in [leader.addresses.raft, follower.addresses.raft] {
        for call in raft_calls() {
            for channel in
                [endpoint(address).connect_lazy(), as_node(other_secret.clone(), address)]
            {
                let outcome = try_call(call, &channel, Some(&secured.admin), &[]).await;
                assert_eq!(outcome, Outcome::Closed, "{} at {address}", call.path);
            }
        }
    }
    assert_eq!(state().await, before, "refused calls change nothing");
    for address in access_points {
        until_sent(&client(address, &owner), TOPIC).await;
    }
    let refusals = leader.metric("raftmq_auth_refusals_total").await.expect("a metric");
    assert!(refusals > 200.0, "{refusals}");
    let log = leader.process().log();
    let audited = |line: &&str| {
        ["audit", "tenant", "SendMessage", "Pub on Topic:orders"]
            .iter()
            .all(|part| line.contains(part))
    };
    // Equal refusals are logged once in 10 s.
    let intervals = 1 + began.elapsed().as_secs() / 10;
    assert!((1..=intervals).contains(&(log.lines().filter(audited).count() as u64)), "{log}");

    // A real resumption begins an epoch and ends all connections of clients, so it comes last.
    let resume = calls.iter().find(|call| call.path == RESUME).expect("the RPC");
    let dry_run = PromoteRequest { dry_run: true, ..Default::default() };
    let resume_dry_run = Call { request: dry_run.encode_to_vec().into(), ..resume.clone() };

    let mut served = std::collections::BTreeSet::new();
    for address in access_points.into_iter().chain([follower.addresses.raft]) {
        let plain = endpoint(address).connect_lazy();
        let node = as_node(secured.file("cluster.secret"), address);
        let allowed = calls
            .iter()
            .filter(|call| address != follower.addresses.raft || is_in(call, &RAFT_PORT));
        for call in allowed {
            let call = if call.path == RESUME { &resume_dry_run } else { call };
            let user = if is_in(call, &SUPER_USERS) { &secured.admin } else { &owner };
            let (channel, user) =
                if is_in(call, &NODES) { (&node, None) } else { (&plain, Some(user)) };
            let response = tokio::time::timeout(OPEN, call.make(channel.clone(), user, &[])).await;
            match outcome(response.unwrap_or(Ok(Bytes::new()))) {
                Outcome::Served(_) => drop(served.insert(&call.path)),
                Outcome::Absent => {}
                other => panic!("{} at {address} with the right credentials: {other:?}", call.path),
            }
        }
    }
    assert_eq!(served.len(), calls.len(), "each RPC is served somewhere");
    let channel = endpoint(follower.addresses.client).connect_lazy();
    let resumed = try_call(resume, &channel, Some(&secured.admin), &[]).await;
    assert!(matches!(resumed, Outcome::Served(_)), "{resumed:?}");

    let changes = crate::audit::log::changes(&follower.process().log());
    for call in calls.iter().filter(|call| gateway_core::is_administrative_change(&call.path)) {
        // An operation is logged under the name of its kind, which is a deletion in this call.
        let path = call.path.replace("ResetGroupOffset", "ResetOffsets");
        let path = path.replace("ApplyOperation", "Change");
        let mut operations = changes.iter().filter_map(|it| it["operation"].as_str());
        assert!(operations.any(|it| path.ends_with(it)), "{path} is not audited");
    }
    eventually("the owner's deletion is in the audit log", DEADLINE, async || {
        let log = leader.process().log();
        let parts = ["administrative change", "owner", "DeleteTopic"];
        log.lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
            .then_some(())
            .ok_or(log)
    })
    .await;
    secured.cluster.finish().await;
}
