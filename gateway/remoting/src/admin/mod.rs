//! The requests of Apache's mqadmin and Dashboard, as calls of our admin services.
//!
//! Those services authorize and audit each call. No call carries an operator's token, so leaders
//! with `admin.secret_file` refuse every change.

pub(super) mod absent;
mod attributes;
pub(super) mod connections;
pub(super) mod consumption;
mod deletion_list;
mod group_config;
pub(super) mod groups;
pub(super) mod lite;
pub(super) mod messages;
pub(super) mod nodes;
pub(super) mod order_conf;
pub(super) mod progress;
pub(super) mod reset;
pub(super) mod settings;
pub(super) mod static_topics;
pub(super) mod topic_lists;
pub(super) mod topics;
pub(super) mod users;
pub(super) mod write_permission;

use std::time::Duration;

use gateway_core::status::remoting::Rejection;
use proto::{
    admin::AlterSpecRequest,
    remoting::{self, json::MessageQueue},
    scope::Scope,
};
use tonic::Request;

use super::call::Call;

/// Timeout of an admin call. Tools wait at least this long.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Calls an RPC of the admin service for a [`Call`], and returns its response unless that has an
/// error.
macro_rules! admin {
    ($call:expr, $service:ident.$rpc:ident, $request:expr) => {{
        let message = $request;
        let request = $crate::admin::request($call, message).await?;
        let mut response = $call.server.$service.$rpc(request).await?.into_inner();
        if let Some(error) = response.error.take() {
            return Err(error.into());
        }
        response
    }};
}
use admin;

/// Wraps `message` with the caller's identity, scoped to the cluster of the broker that the caller
/// dialled.
async fn request<T>(call: &mut Call, message: T) -> Result<Request<T>, Rejection> {
    let mut request = call.as_request(message);
    request.set_timeout(ADMIN_TIMEOUT);
    // The service checks the permissions of the message; the response needs only a user.
    call.authorize("Administration", [])?;
    if call.server.leaders.own_group().is_none()
        && let Ok(group) = call.broker_group().await
    {
        let scope = Scope {
            cluster: Some(call.server.cluster_of(&group)).filter(|name| !name.is_empty()),
            ..Default::default()
        };
        scope.write(request.metadata_mut());
    }
    Ok(request)
}

/// Makes the changes in order. If there are several, all are checked first.
async fn alter_all(call: &mut Call, changes: Vec<AlterSpecRequest>) -> Result<(), Rejection> {
    for change in changes.iter().filter(|_| changes.len() > 1) {
        let mut check = change.clone();
        check.dry_run = true;
        admin!(call, admin.alter_spec, check);
    }
    for change in changes {
        admin!(call, admin.alter_spec, change);
    }
    Ok(())
}

/// RocketMQ's version of a table, which tools compare between the pages of a listing.
fn data_version() -> serde_json::Value {
    serde_json::json!({ "counter": 0, "stateVersion": 0, "timestamp": 0 })
}

fn message_queue(topic: &str, broker_name: String, queue_id: u32) -> MessageQueue {
    MessageQueue { broker_name, queue_id, topic: remoting::topic_name(topic).to_owned() }
}
