//! Authenticates callers.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use hmac::{Hmac, KeyInit, Mac};
use proto::clock;
use sha1::Sha1;

use super::{
    Denial, UserStore, clock::ClockRule, denied_consumers::DeniedConsumers, principal::Principal,
};
use crate::audit::Audit;

/// Signatures of unknown users are checked against this key, so that timing does not reveal whether
/// a user exists.
static UNKNOWN_USER_KEY: LazyLock<Hmac<Sha1>> =
    LazyLock::new(|| Hmac::new_from_slice(&[]).expect("HMAC takes keys of any length"));

/// RocketMQ's signature, in either protocol: HMAC-SHA1 of `content` under the user's secret key.
#[derive(Debug, Clone, Copy)]
pub struct Signature<'a> {
    pub user: &'a str,
    pub content: &'a [&'a [u8]],
    pub code: &'a [u8],
    /// The signed timestamp, if the protocol has one.
    pub time: Option<&'a str>,
}

/// A signature that matched no user, and whose time was accepted when it arrived.
pub(super) struct UnmatchedSignature {
    user: String,
    content: Vec<u8>,
    code: Vec<u8>,
}

/// The access control of one process, in mode `audit` or `enforce`.
#[derive(Debug)]
pub struct Authorizer {
    pub(super) enforce: bool,
    clock: ClockRule,
    users: UserStore,
    pub(super) audit: Arc<Audit>,
    pub(crate) denied_consumers: DeniedConsumers,
}

impl Authorizer {
    pub(crate) fn new(enforce: bool, clock: ClockRule, audit: Arc<Audit>) -> Arc<Self> {
        let users = UserStore::default();
        let denied_consumers = DeniedConsumers::default();
        Arc::new(Self { enforce, clock, users, audit, denied_consumers })
    }

    /// The users that requests are checked against.
    pub fn users(&self) -> &UserStore {
        &self.users
    }

    /// Whether `auth.mode` is `enforce`.
    pub fn enforces(&self) -> bool {
        self.enforce
    }

    /// False on a node that has just started: a client should wait for [`Self::until_ready`].
    pub fn is_ready(&self) -> bool {
        !self.enforce || self.users.table.borrow().confirmed
    }

    /// Returns once a leader has sent users, or after `within`.
    pub async fn until_ready(&self, within: Duration) {
        let mut table = self.users.table.subscribe();
        drop(tokio::time::timeout(within, table.wait_for(|table| table.confirmed)).await);
    }

    /// A gRPC stream is signed once. Audit mode admits it before its user is created, and its requests
    /// must name that user by the time that a leader enforces.
    pub(super) fn keep_unmatched(
        &self,
        signature: Signature<'_>,
    ) -> Option<Arc<UnmatchedSignature>> {
        let Signature { user, content, code, time } = signature;
        (!self.enforce && self.clock.accepts(time?, clock::wall_now())).then(|| {
            Arc::new(UnmatchedSignature {
                user: user.into(),
                content: content.concat(),
                code: code.into(),
            })
        })
    }

    pub(super) fn verify_again(&self, kept: &UnmatchedSignature) -> Option<Principal> {
        let UnmatchedSignature { user, content, code } = kept;
        self.verify(Signature { user, content: &[content], code, time: None }).ok()
    }

    pub(super) fn verify(&self, signature: Signature<'_>) -> Result<Principal, Denial> {
        let fits = |key: &Hmac<Sha1>| {
            let mac = signature.content.iter().fold(key.clone(), Mac::chain_update);
            mac.verify_slice(signature.code).is_ok()
        };
        let table = self.users.table.borrow();
        if table.clusters.is_empty() {
            return Err(Denial::NoUsers);
        }
        let found = table.clusters.values().find_map(|users| {
            let user = users
                .get_key_value(signature.user)
                .filter(|(_, user)| user.record.account.is_some());
            let fits = fits(user.map_or(&UNKNOWN_USER_KEY, |(_, user)| &user.key));
            user.filter(|_| fits)
        });
        let (name, user) = found.ok_or(Denial::WrongCredentials)?;
        if signature.time.is_some_and(|time| !self.clock.accepts(time, clock::wall_now())) {
            return Err(Denial::ClockSkew { max: self.clock.max_skew });
        }
        Ok(Principal::User { name: Arc::clone(name), key_id: user.key_id })
    }
}
