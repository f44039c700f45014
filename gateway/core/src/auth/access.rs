//! The principal of one request and the permissions that the request needs.

use std::{borrow::Cow, fmt, net::IpAddr, pin::Pin, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt, future::Either, stream};
use prost::Message as _;
use proto::{
    acl, limits,
    users::{Grant, Permission, permission::Kind},
};

use super::{
    Authorizer, Denial, Signature, UserStore, authorizer::UnmatchedSignature, principal::Principal,
    store::User,
};
use crate::audit::{Reason, Subject};

/// The principal of one request, and the permissions that the request was authorized for.
#[derive(Clone)]
pub struct Access {
    authorizer: Arc<Authorizer>,
    principal: Principal,
    /// Only in audit mode, while the principal is unknown.
    unmatched: Option<Arc<UnmatchedSignature>>,
    source: IpAddr,
    operation: Cow<'static, str>,
    /// `None` until the request was authorized.
    permissions: Option<Arc<[Permission]>>,
    /// Whether denials take effect.
    enforced: bool,
    /// Another node received the request and declared its permissions.
    forwarded: bool,
    /// The generation of the user table at the time of authorization.
    generation: u64,
}

impl Authorizer {
    /// Authenticates a client. A failure is kept in the result, and reported when a request is
    /// authorized.
    pub fn authenticate(
        self: &Arc<Self>,
        signature: Result<Signature<'_>, Denial>,
        source: IpAddr,
    ) -> Access {
        let mut unmatched = None;
        let principal = match signature {
            Ok(signature) => self.verify(signature).unwrap_or_else(|why| {
                unmatched = self.keep_unmatched(signature);
                let claimed = signature.user.chars().take(limits::USER_NAME_CHARS).collect();
                Principal::Unknown { claimed, why }
            }),
            Err(why) => Principal::Unknown { claimed: String::new(), why },
        };
        Access { unmatched, ..Access::new(self, principal, source) }
    }

    /// Whether the user of an effective client id (see [`Access::client_id`]) has a permission at
    /// `source`. `None` if the id names no user that this node knows.
    pub fn permits(
        &self,
        client_id: &str,
        source: IpAddr,
        permission: &Permission,
    ) -> Option<bool> {
        let name = user_of(client_id).filter(|_| self.enforce)?;
        let table = self.users().table.borrow();
        let decisions = table.clusters.iter().filter_map(|(cluster, users)| {
            let permissions = std::slice::from_ref(permission);
            Some(decide_for(users.get(name)?, permissions, cluster, source.to_canonical()).is_ok())
        });
        decisions.max()
    }

    /// Access for another node, on its own behalf.
    pub(crate) fn node(self: &Arc<Self>, source: IpAddr) -> Access {
        Access::new(self, Principal::Node, source)
    }

    /// Access for another node, on behalf of a client.
    pub(crate) fn forwarded(self: &Arc<Self>, grant: Grant) -> Result<Access, Denial> {
        let Grant { user, key_id, source, operation, permissions } = grant;
        let principal = if user.is_empty() {
            Principal::Unknown { claimed: user, why: Denial::NoCredentials }
        } else {
            Principal::User { name: user.into(), key_id }
        };
        let source = source.parse().map_err(|_| Denial::Malformed)?;
        Access::new(self, principal, source).into_forwarded(operation, permissions)
    }
}

impl Access {
    fn new(authorizer: &Arc<Authorizer>, principal: Principal, source: IpAddr) -> Self {
        Self {
            authorizer: Arc::clone(authorizer),
            principal,
            unmatched: None,
            source: source.to_canonical(),
            operation: Cow::Borrowed(""),
            permissions: None,
            enforced: authorizer.enforce,
            forwarded: false,
            generation: 0,
        }
    }

    fn into_forwarded(
        mut self,
        operation: String,
        permissions: Vec<Permission>,
    ) -> Result<Self, Denial> {
        self.operation = operation.into();
        self.permissions = Some(permissions.into());
        self.forwarded = true;
        self.generation = self.users().generation();
        // In audit mode, the access point has logged it.
        if self.enforced {
            self.check().or_else(|denial| self.deny(denial))?;
        }
        Ok(self)
    }

    /// Checks that the principal has all of `permissions`.
    ///
    /// # Errors
    /// A permission is missing and denials are enforced. The refusal is audited either way.
    pub fn authorize(
        &mut self,
        operation: impl Into<Cow<'static, str>>,
        mut permissions: Vec<Permission>,
    ) -> Result<(), Denial> {
        if self.forwarded {
            return Ok(());
        }
        if !self.enforced
            && let Some(user) = self
                .unmatched
                .as_ref()
                .and_then(|unmatched| self.authorizer.verify_again(unmatched))
        {
            self.principal = user;
            self.unmatched = None;
        }
        // The names travel to the leader in a header. A longer one is invalid, and stays so.
        for permission in &mut permissions {
            let name = &mut permission.name;
            name.truncate(name.ceil_char_boundary(limits::GROUP_TOPIC_CHARS + 1));
        }
        // A dead-letter or retry topic holds messages that were delivered to its consumer group.
        let owners = permissions.iter().filter(|permission| permission.kind() == Kind::Topic);
        let owners: Vec<_> = owners.filter_map(Permission::on_owning_group).collect();
        permissions.extend(owners);
        self.operation = operation.into();
        self.permissions = Some(permissions.into());
        self.generation = self.users().generation();
        self.check().or_else(|denial| self.deny(denial))
    }

    /// False if every request of this principal is refused, whatever it holds.
    pub fn is_known(&self) -> bool {
        !self.enforced || self.decide(&[], None).is_ok()
    }

    /// Keeps a principal that is not [known](Self::is_known) so, even if its user is enabled again.
    pub(crate) fn forget_user(&mut self) {
        let why = self.decide(&[], None).err().unwrap_or(Denial::Disabled);
        self.principal = Principal::Unknown { claimed: self.user().to_owned(), why };
    }

    /// Makes denials take effect in audit mode too.
    pub fn enforce(&mut self) {
        self.enforced = true;
    }

    /// Refuses an operation regardless of policies.
    pub(crate) fn refuse(&mut self, operation: String, denial: Denial) -> Result<(), Denial> {
        self.operation = operation.into();
        self.deny(denial)
    }

    /// Checks that the request was authorized, and still is.
    ///
    /// # Errors
    /// As for [`Self::authorize`].
    pub fn confirm(&self) -> Result<(), Denial> {
        if self.is_current() {
            return Ok(());
        }
        self.check().or_else(|denial| self.deny(denial))
    }

    /// Whether the request has been through [`Self::authorize`], which has reported any denial.
    pub fn was_authorized(&self) -> bool {
        self.permissions.is_some()
    }

    /// Whether the request was authorized, and no user has changed since.
    pub fn is_current(&self) -> bool {
        !self.enforced
            || (self.permissions.is_some() && self.generation == self.users().generation())
    }

    /// Returns when the request is no longer authorized.
    pub async fn revoked(&self) -> Denial {
        let mut table = self.users().table.subscribe();
        loop {
            if let Err(denial) = self.confirm() {
                return denial;
            }
            table.changed().await.expect("the authorizer holds the sender");
        }
    }

    /// Yields the items of `stream` while the request is authorized, then those of `refusal`.
    pub(crate) fn guard<T: Send + 'static, R: Stream<Item = T> + Send + 'static>(
        self,
        stream: impl Stream<Item = T> + Send + 'static,
        refusal: impl FnOnce(Denial) -> R + Send + 'static,
    ) -> Pin<Box<dyn Stream<Item = T> + Send>> {
        let revoked = Box::pin(async move { refusal(self.revoked().await) });
        let parts = stream::unfold(Some(Box::pin(stream).take_until(revoked)), |state| async {
            let mut stream = state?;
            match stream.next().await {
                Some(item) => Some((Either::Left(stream::iter([item])), Some(stream))),
                None => Some((Either::Right(stream.take_result()?), None)),
            }
        });
        Box::pin(parts.flatten())
    }

    /// Whether a listing may show an item that requires `permission`.
    pub fn may(&self, permission: &Permission) -> bool {
        !self.enforced || self.decide(std::slice::from_ref(permission), None).is_ok()
    }

    /// The clusters in which the request is authorized; `None` for all.
    pub(crate) fn clusters(&self) -> Option<Vec<Arc<str>>> {
        let permissions = self.permissions.as_deref().filter(|_| self.enforced)?;
        let mut clusters: Vec<_> = self.users().table.borrow().clusters.keys().cloned().collect();
        clusters.retain(|cluster| self.decide(permissions, Some(cluster)).is_ok());
        Some(clusters)
    }

    /// The effective id of a client. Clients choose their ids freely, so in enforce mode the id is
    /// prefixed with the user (`user:id`), and a client cannot impersonate another user's.
    pub fn client_id<'a>(&self, claimed: &'a str) -> Cow<'a, str> {
        match &self.principal {
            Principal::User { name, .. }
                if self.enforced && !self.forwarded && !claimed.trim().is_empty() =>
            {
                [name, ":", claimed].concat().into()
            }
            _ => claimed.into(),
        }
    }

    /// The grant to forward to the leader; `None` for a node's own request.
    pub(crate) fn grant(&self) -> Option<Grant> {
        let (user, key_id) = match &self.principal {
            Principal::Node => return None,
            Principal::User { name, key_id } => (name.to_string(), *key_id),
            Principal::Unknown { .. } => (String::new(), 0),
        };
        let permissions = self
            .permissions
            .as_deref()
            .map_or_else(|| vec![Permission::super_user()], <[_]>::to_vec);
        let source = self.source.to_string();
        let operation = self.operation.to_string();
        Some(Grant { user, key_id, source, operation, permissions })
    }

    pub fn encoded_grant(&self) -> Option<Bytes> {
        Some(self.grant()?.encode_to_vec().into())
    }

    /// The user's name as claimed; empty for a node, and without credentials.
    pub fn user(&self) -> &str {
        match &self.principal {
            Principal::Node => "",
            Principal::User { name, .. } => name,
            Principal::Unknown { claimed, .. } => claimed,
        }
    }

    /// In enforce mode, the user that this node authenticated.
    pub fn enforced_user(&self) -> Option<&Arc<str>> {
        self.tenant().filter(|_| !self.forwarded)
    }

    /// In enforce mode, the user, whichever node authenticated it.
    pub(crate) fn tenant(&self) -> Option<&Arc<str>> {
        match &self.principal {
            Principal::User { name, .. } if self.enforced => Some(name),
            _ => None,
        }
    }

    /// The operation that the client requested, which may have caused the current one.
    pub(crate) fn operation(&self) -> &str {
        &self.operation
    }

    /// Whether any cluster has a user of this name.
    pub(crate) fn knows_user(&self, name: &str) -> bool {
        self.users().table.borrow().clusters.values().any(|users| users.get(name).is_some())
    }

    pub(crate) fn users(&self) -> &UserStore {
        self.authorizer.users()
    }

    fn subject(&self) -> Subject<'_> {
        Subject { user: self.user(), source: self.source, operation: &self.operation }
    }

    fn deny(&self, denial: Denial) -> Result<(), Denial> {
        let reason = match denial {
            Denial::Forbidden { .. } | Denial::Undeclared => Reason::Authorization,
            Denial::NotANode => Reason::Node,
            _ => Reason::Authentication,
        };
        self.authorizer.audit.refused(self.subject(), reason, &denial, self.enforced);
        if !self.enforced {
            return Ok(());
        }

        if let (Denial::Forbidden { user, permission }, Some(needed)) = (&denial, &self.permissions)
        {
            self.authorizer.denied_consumers.note(user, self.source, needed, permission);
        }
        Err(denial)
    }

    fn check(&self) -> Result<(), Denial> {
        match (&self.principal, &self.permissions) {
            (Principal::Node, _) => Ok(()),
            (_, Some(permissions)) => self.decide(permissions, None),
            (_, None) => Err(Denial::Undeclared),
        }
    }

    /// `Ok` if one cluster, or the `only` one, gives the principal all of `permissions`. A
    /// NameServer may serve several; the leader that gets the request knows only its own.
    fn decide(&self, permissions: &[Permission], only: Option<&str>) -> Result<(), Denial> {
        let (name, key_id) = match &self.principal {
            Principal::Node => return Ok(()),
            Principal::User { name, key_id } => (name, *key_id),
            Principal::Unknown { why, .. } => return Err(why.clone()),
        };
        let table = self.users().table.borrow();
        let mut denial =
            if table.clusters.is_empty() { Denial::NoUsers } else { Denial::WrongCredentials };
        for (cluster, users) in &table.clusters {
            if only.is_none_or(|only| only == &**cluster)
                && let Some(user) = users.get(name).filter(|user| user.key_id == key_id)
            {
                match decide_for(user, permissions, cluster, self.source) {
                    Ok(()) => return Ok(()),
                    Err(why) => denial = why,
                }
            }
        }
        Err(denial)
    }
}

/// The user in an effective client id, in enforce mode.
pub(crate) fn user_of(client_id: &str) -> Option<&str> {
    Some(client_id.split_once(':')?.0)
}

fn decide_for(
    user: &User,
    permissions: &[Permission],
    cluster: &str,
    source: IpAddr,
) -> Result<(), Denial> {
    let account = user.record.account.as_ref().ok_or(Denial::WrongCredentials)?;
    if account.disabled {
        return Err(Denial::Disabled);
    }
    let lacks = |permission: &&Permission| {
        !account.super_user && !acl::allows(&user.rules, permission, cluster, source)
    };
    permissions.iter().find(lacks).map_or(Ok(()), |permission| {
        Err(Denial::Forbidden { user: user.record.name.clone(), permission: permission.clone() })
    })
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.subject().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hmac::{Hmac, KeyInit, Mac};
    use proto::users::{Account, Record, Secret};

    use super::*;
    use crate::auth::clock::ClockRule;

    /// The user that a leader is told of, for a request on a stream that is older than the user.
    fn forwarded_user(enforce: bool, key: &str, signed_at: u64) -> String {
        let clock = ClockRule::new(Duration::from_mins(5), "+00:00").unwrap();
        let authorizer = Authorizer::new(enforce, clock, Arc::default());
        let time = jiff::Timestamp::from_millisecond(signed_at.cast_signed()).unwrap().to_string();
        let mac = Hmac::<sha1::Sha1>::new_from_slice(key.as_bytes()).unwrap().chain_update(&time);
        let content = &[time.as_bytes()];
        let code = &mac.finalize().into_bytes();
        let signature = Signature { user: "app", content, code, time: Some(&time) };
        let mut access = authorizer.authenticate(Ok(signature), [127, 0, 0, 1].into());

        let account = Account { secret: Some(Secret { key: "key".into() }), ..Account::default() };
        let record = Record { name: "app".into(), version: 1, account: Some(account) };
        authorizer.users().set_own("cluster", vec![Arc::new(record)]);
        assert_eq!(access.authorize("SendMessage", Vec::new()).is_err(), enforce);
        access.grant().unwrap().user
    }

    #[test]
    fn in_audit_mode_a_stream_gets_its_user_once_that_exists() {
        let now = proto::clock::wall_now().0;
        assert_eq!(forwarded_user(false, "key", now), "app");
        assert_eq!(forwarded_user(false, "wrong", now), "");
        assert_eq!(forwarded_user(false, "key", 0), "");
        assert_eq!(forwarded_user(true, "key", now), "");
    }
}
