//! Ends a connection so that its client loses no request, when the node stops or cannot serve.
//!
//! A request that crosses the close gets no response. Go and Java 4 then wait for its timeout, which
//! is 30 s for a pull. So the connection closes while the client has nothing to send:
//!
//! 1. Every pull gets an error, after which clients pause for a second or more.
//! 2. All other responses are held back, until each thread that sends is waiting for one.
//! 3. They are written just before the close, at a moment when no request is in flight.
//!
//! Behind a shared address, Java 5.3.2 and later get GO_AWAY instead. They dial again and repeat the
//! request; other clients would report it as an error.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use gateway_core::{
    listener::diversion,
    status::remoting::{Rejection, ResponseStatus},
};
use proto::remoting::{Frame, Header};
use tokio::time::{sleep, timeout};

use super::{
    connection::{Connection, Phase},
    permit::Permits,
    request_code::{GET_ROUTEINFO_BY_TOPIC, HEART_BEAT},
    sends::prepare,
    server::Server,
};

/// The version ordinal of Java 5.3.2, the first to which RocketMQ sends GO_AWAY.
const GO_AWAY_VERSION: i32 = 477;
/// Time for the pulls that follow responses from before the release.
const PULL_TIME: Duration = Duration::from_millis(100);
const HOLD_TIME: Duration = Duration::from_millis(150);
/// A client that sends at intervals is furthest from its next request just after one. This is the
/// longest wait for that request.
const ARRIVAL_TIMEOUT: Duration = Duration::from_millis(50);
/// All of these times add up to less than the shortest pause after a failed pull.
const IDLE_TIMEOUT: Duration = Duration::from_millis(150);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Responds with GO_AWAY, if the client should dial again and will then repeat the request.
pub(super) fn redirects(server: &Server, connection: &Connection, header: &Header) -> bool {
    let is_java = header.language == "JAVA";
    connection.is_java.store(is_java, Ordering::Relaxed);
    if !is_java || header.version < GO_AWAY_VERSION || !server.is_balanced(connection.listener) {
        return false;
    }
    connection.follows_go_away.store(true, Ordering::Relaxed);
    (connection.phase() != Phase::Open || has_missed_the_leader(server, connection, header))
        && !header.to_bare_frame(Bytes::new()).is_one_way()
        && connection
            .send(ResponseStatus::GoAway.frame().responding_to(header.opaque, header.serialization))
}

/// Whether the connection must end with this request, so that its client asks another NameServer.
pub(super) fn diverts(server: &Server, connection: &Connection, header: &Header) -> bool {
    if header.code != GET_ROUTEINFO_BY_TOPIC || !server.leaders.0.inner.diversion.is_on() {
        return false;
    }

    // Go asks the next NameServer only if it gets no response. Without one, Java fails to start.
    if header.language != "GO" {
        let refusal = Frame::from(Rejection::topic_not_found(diversion::REASON));
        connection.send(refusal.responding_to(header.opaque, header.serialization));
    }
    true
}

/// A balancer's port leads to a follower while the replica that it prefers is down. If that replica
/// returns and leads, the route does not change, so the client would stay here. It is asked at a
/// heartbeat, whose repetition reorders nothing.
fn has_missed_the_leader(server: &Server, connection: &Connection, header: &Header) -> bool {
    if prepare::CODES.contains(&header.code) {
        connection.has_sent.store(true, Ordering::Relaxed);
    }
    // Consumers also send heartbeats to the followers' own addresses.
    header.code == HEART_BEAT
        && connection.has_sent.swap(false, Ordering::Relaxed)
        && server.steers_to_another_replica()
}

/// Returns when the connection should be closed. Its requests must be read meanwhile.
pub(super) async fn prepare_close(connection: &Connection, permits: &Permits) {
    connection.advance(Phase::Released);
    sleep(PULL_TIME).await;
    if !connection.follows_go_away.load(Ordering::Relaxed) {
        connection.advance(Phase::Holding);
    }
    sleep(HOLD_TIME).await;
    let before = permits.issued();
    poll_until(ARRIVAL_TIMEOUT, || permits.issued() != before).await;
    poll_until(IDLE_TIMEOUT, || permits.is_idle()).await;
}

/// Polls, so that requests pay nothing for a signal that is almost never needed.
async fn poll_until(within: Duration, condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            sleep(POLL_INTERVAL).await;
        }
    };
    let _elapsed = timeout(within, polling).await;
}
