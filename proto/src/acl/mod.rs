//! RocketMQ's ACL 2.0: validates users and policies, and decides whether they give a permission.
//!
//! A permission is given if a policy allows it and none denies it.

mod action;
mod address;
mod pattern;
#[cfg(test)]
mod tests;

use std::{fmt, net::IpAddr};

use prost::Message as _;

pub use self::{action::Actions, address::AddressRange, pattern::Pattern};
use crate::{
    limits,
    name::owning_group,
    users::{Account, Permission, Policy, Record, Secret, permission::Kind},
};

/// Stands in a response for the name of a consumer group that the caller may not see.
pub const HIDDEN_GROUP: &str = "(hidden)";

/// A user or policy that cannot be stored. The text never holds a secret key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAcl(String);

/// A parsed [`Policy`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    resource: Pattern,
    actions: Actions,
    sources: Vec<AddressRange>,
    deny: bool,
}

impl Rule {
    /// # Errors
    /// The resource, an action or an address is invalid, or there is no action.
    pub fn parse(policy: &Policy) -> Result<Self, InvalidAcl> {
        Ok(Self {
            resource: policy.resource.parse()?,
            actions: Actions::parse(&policy.actions)?,
            sources: policy.source_ips.iter().map(|text| text.parse()).collect::<Result<_, _>>()?,
            deny: policy.deny,
        })
    }
}

/// Whether `rules` give `permission` to a client at `source`, in the cluster of this name.
pub fn allows(rules: &[Rule], permission: &Permission, cluster: &str, source: IpAddr) -> bool {
    let mut allowed = 0;
    let mut denied = 0;
    for rule in rules {
        let from_source =
            || rule.sources.is_empty() || rule.sources.iter().any(|range| range.contains(source));
        if rule.resource.matches(permission, cluster) && from_source() {
            *(if rule.deny { &mut denied } else { &mut allowed }) |= rule.actions.0;
        }
    }
    permission.actions & allowed & !denied != 0
}

/// The policy as it is stored and listed, in RocketMQ's spelling.
///
/// # Errors
/// As for [`Rule::parse`], or the resource is a list, which would match no name.
pub fn normalized(policy: &Policy) -> Result<Policy, InvalidAcl> {
    if policy.resource.contains([',', ';', '，', '；']) {
        let resource = &policy.resource;
        return Err(InvalidAcl(format!(
            "invalid resource {resource:?}: a policy has one resource, and no name has a comma or a semicolon"
        )));
    }

    let rule = Rule::parse(policy)?;
    Ok(Policy {
        resource: rule.resource.to_string(),
        actions: rule.actions.names().into_iter().map(str::to_owned).collect(),
        source_ips: policy.source_ips.iter().map(|text| text.trim().to_owned()).collect(),
        deny: rule.deny,
    })
}

/// # Errors
/// The name is empty, too long, or has a character that a signature header cannot carry.
pub fn check_user_name(name: &str) -> Result<(), InvalidAcl> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._@|%+-".contains(c);
    if (1..=limits::USER_NAME_CHARS).contains(&name.len()) && name.chars().all(legal) {
        return Ok(());
    }
    let max = limits::USER_NAME_CHARS;
    Err(InvalidAcl(format!(
        "invalid user name {name:?}: expected 1 to {max} letters, digits or ._@|%+-"
    )))
}

/// # Errors
/// The secret key is missing or too long, a policy is invalid, or the policies are too many.
pub fn check_account(account: &Account) -> Result<(), InvalidAcl> {
    let key = account.secret.as_ref().map_or("", |secret| &secret.key);
    if key.trim().is_empty() || key.len() > limits::SECRET_KEY_BYTES {
        let max = limits::SECRET_KEY_BYTES;
        return Err(InvalidAcl(format!("the secret key must have 1 to {max} bytes")));
    }
    if account.encoded_len() > limits::USER_BYTES {
        let max = limits::USER_BYTES;
        return Err(InvalidAcl(format!(
            "the policies of one user exceed {max} bytes; use prefixes"
        )));
    }
    account.policies.iter().try_for_each(|policy| Rule::parse(policy).map(drop))
}

/// Checks that an account has no Deny that would be without effect. One that the super user
/// `stored` already has is tolerated, so that it does not block a change of the key.
///
/// # Errors
/// The account is a super user's, and has such a Deny.
pub fn check_denials(account: &Account, stored: Option<&Account>) -> Result<(), InvalidAcl> {
    let tolerated = stored.filter(|stored| stored.super_user).map_or(&[][..], |it| &it.policies);
    let denial = account.policies.iter().find(|policy| policy.deny && !tolerated.contains(policy));

    match denial.filter(|_| account.super_user) {
        Some(Policy { resource, .. }) => Err(InvalidAcl(format!(
            "the Deny on {resource} would have no effect, because a super user may do everything; \
             remove it, or make the user a normal one"
        ))),
        None => Ok(()),
    }
}

impl Permission {
    /// Any of `actions` on a topic.
    pub fn topic(name: impl Into<String>, actions: Actions) -> Self {
        Self { kind: Kind::Topic.into(), name: name.into(), actions: actions.0 }
    }

    /// Any of `actions` on a consumer group.
    pub fn group(name: impl Into<String>, actions: Actions) -> Self {
        Self { kind: Kind::Group.into(), name: name.into(), actions: actions.0 }
    }

    /// Any of `actions` on the cluster.
    pub fn cluster(actions: Actions) -> Self {
        Self { kind: Kind::Cluster.into(), name: String::new(), actions: actions.0 }
    }

    /// For a retry or dead-letter topic, the same on the consumer group that it belongs to. As in
    /// RocketMQ, a member of the group may also write there.
    pub fn on_owning_group(&self) -> Option<Self> {
        let publishes = self.actions & Actions::PUB.0 != 0;
        let actions = Actions(self.actions | if publishes { Actions::SUB.0 } else { 0 });
        owning_group(&self.name).map(|group| Self::group(group, actions))
    }

    /// No policy gives this one.
    pub fn super_user() -> Self {
        Self::default()
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actions = Actions(self.actions).names().join(" or ");
        // A name comes from a request, and may be far longer than any valid one.
        let name = &self.name;
        let max = limits::GROUP_TOPIC_CHARS;
        match self.kind() {
            Kind::Super => f.write_str("the rights of a super user"),
            Kind::Cluster => write!(f, "{actions} on the cluster"),
            Kind::Topic => write!(f, "{actions} on Topic:{name:.max$}"),
            Kind::Group => write!(f, "{actions} on Group:{name:.max$}"),
        }
    }
}

impl Eq for Record {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
