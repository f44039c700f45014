//! Moves clients off a stopping broker without failing a request.
//!
//! After GO_AWAY, a Java client dials the same address again and repeats the request. That helps
//! only behind a balancer, and other clients would report it as an error.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use proto::remoting::{Frame, Header};

use super::{connection::Connection, server::Server};
use crate::status::remoting::GO_AWAY;

/// The version ordinal of Java 5.3.2, the first to which RocketMQ sends GO_AWAY.
const MIN_VERSION: i32 = 477;
/// How long such a client's connection stays open after the node began to close.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Responds with GO_AWAY, if the node is closing and the client will repeat the request elsewhere.
pub(super) fn redirects(server: &Server, connection: &Connection, header: &Header) -> bool {
    let follows = header.language == "JAVA" && header.version >= MIN_VERSION;
    if !follows || !server.is_balanced(connection.listener) {
        return false;
    }
    connection.follows_go_away.store(true, Ordering::Relaxed);
    *server.closing.borrow()
        && !header.to_bare_frame(Bytes::new()).is_one_way()
        && connection.send(Frame::new(GO_AWAY).responding_to(header.opaque, header.serialization))
}

/// Returns when a stopping node must close the connection.
pub(super) async fn until_closed(server: &Server, connection: &Connection) {
    server.closed().await;
    if connection.follows_go_away.load(Ordering::Relaxed) {
        tokio::time::sleep(GRACE_PERIOD).await;
    }
}
