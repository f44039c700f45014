//! User changes, and requests authenticated as those users.

use std::sync::atomic::{AtomicU32, Ordering};

use proto::Credentials;
use proto::users::{
    Account, ChangeUserRequest, Policy, Resources, Secret, UserUpdate, change_user_request::Change,
    users_client::UsersClient,
};

use super::administration::{check_error, timed};
use super::message::normal_message;
use super::outcome::Failure;
use super::rpc::{DEADLINE, Rpc};
use crate::history::{Message, Response, Revocation};

/// The topic that users are granted access to. It has no consumers.
pub const PROBED_TOPIC: &str = "acl-probed";
const SECRET_KEY: &str = "of-every-tenant";
/// Producers are numbered from 1.
const SENDER: u32 = 0;

pub(super) async fn grant(rpc: &Rpc, user: &str) -> Result<Response, Failure> {
    let resource = format!("Topic:{PROBED_TOPIC}");
    let account = Account {
        secret: Some(Secret { key: SECRET_KEY.into() }),
        policies: vec![Policy { resource, actions: vec!["Pub".into()], ..Policy::default() }],
        ..Account::default()
    };
    change(rpc, user, Change::Replace(account)).await.map(|()| Response::Grant {})
}

pub(super) async fn revoke(rpc: &Rpc, user: &str, by: Revocation) -> Result<Response, Failure> {
    let unchanged = UserUpdate::default();
    let revocation = match by {
        Revocation::DeleteUser => Change::Delete(true),
        Revocation::DisableUser => Change::Update(UserUpdate { disabled: Some(true), ..unchanged }),
        Revocation::DeletePolicies => Change::DeletePolicies(Resources::default()),
        Revocation::ChangeSecret => {
            let secret = Some(Secret { key: "another-one".into() });
            Change::Update(UserUpdate { secret, ..unchanged })
        }
    };
    change(rpc, user, revocation).await.map(|()| Response::Revoke {})
}

async fn change(rpc: &Rpc, user: &str, change: Change) -> Result<(), Failure> {
    let request = ChangeUserRequest { name: user.to_owned(), change: Some(change), dry_run: false };
    check_error(timed(UsersClient::new(rpc.signed_channel()).change_user(request)).await?.error)
}

/// A route query is authorized by the receiving node; a send also by the leader.
pub(super) async fn probe(rpc: Rpc, user: &str, route: bool) -> Result<Response, Failure> {
    static SENT: AtomicU32 = AtomicU32::new(0);
    let rpc = rpc.signing(Some(Credentials::new(user, SECRET_KEY)));
    if route {
        rpc.query_route(PROBED_TOPIC).await?;
    } else {
        let id = Message::new(SENDER, SENT.fetch_add(1, Ordering::Relaxed));
        rpc.send(&[normal_message(PROBED_TOPIC, id, "probe".into())], DEADLINE).await?;
    }
    Ok(Response::Probe {})
}
