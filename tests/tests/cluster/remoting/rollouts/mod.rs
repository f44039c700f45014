//! A deploy changes the filter of a consumer group. No message is lost, and no consumer stalls.

mod grpc;
mod member;
mod orderly;
mod push;

use serde_json::Value;
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::GROUP;
use super::messages::send_with;
use crate::delivery::admin;

/// The first letter of a body is its tag.
async fn send_all(producer: &mut Connection, bodies: &str) {
    for body in bodies.split(' ') {
        producer.ok(send_with(&format!("TAGS={}", &body[..1])).with_body(body.to_owned())).await;
    }
}

async fn progress(cluster: &Cluster) -> Value {
    admin(cluster, &format!("consumerProgress -g {GROUP}")).await
}

async fn until_progress(cluster: &Cluster, pointer: &str, expected: Value) {
    eventually(pointer, DRAIN, async || {
        let progress = progress(cluster).await;
        if progress.pointer(pointer) == Some(&expected) {
            Ok(())
        } else {
            Err(progress.to_string())
        }
    })
    .await;
}
