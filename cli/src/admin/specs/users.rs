//! Compares the users of the files with those of the cluster.

use proto::{
    admin::{SpecDifference, error::Cause},
    users::{Account, Policies, Resources, Secret, UserUpdate, change_user_request::Change},
};

use super::{
    entries::{self, Entry},
    plan::{Action, Drift},
};
use crate::{
    admin::{metadata::steps::Step, security::users::Users},
    failure::Failure,
};

pub(super) async fn compare(
    users: &Users,
    name: &str,
    new: &Account,
    old: Option<&Account>,
) -> Result<Option<Drift>, Failure> {
    let step = || Step::User { name: name.to_owned(), changes: changes(new, old) };
    let entry = entries::user;
    let mut drift = Drift::of("user", name, old.map(entry), entry(new), &Entry::new(), step);
    match (old, &new.secret) {
        (None, None) => {
            let note = "no secret key is given, so it gets a random one that nobody knows";
            drift.iter_mut().for_each(|drift| drift.note = Some(note.to_owned()));
        }
        (Some(old), Some(secret)) if !has_secret(users, name, old, secret).await? => {
            let drift =
                drift.get_or_insert_with(|| Drift::new(Action::Update, "user", name, step()));
            let difference = SpecDifference {
                key: "secret key".to_owned(),
                old: Some("(hidden)".to_owned()),
                new: Some("(another)".to_owned()),
            };
            drift.differences.push(difference);
        }
        _ => {}
    }
    Ok(drift)
}

/// No call returns a secret key. But creating a user that exists changes nothing, and is refused
/// unless the key is the same.
async fn has_secret(
    users: &Users,
    name: &str,
    old: &Account,
    secret: &Secret,
) -> Result<bool, Failure> {
    let same = Account { secret: Some(secret.clone()), policies: Vec::new(), ..old.clone() };
    match users.change_with_cause(name, Change::Create(same)).await {
        Ok(_) => Ok(true),
        Err(caused) if caused.is_rejected(Cause::UserExists) => Ok(false),
        Err(caused) => Err(caused.failure),
    }
}

fn changes(new: &Account, old: Option<&Account>) -> Vec<Change> {
    let old = match old {
        Some(old) if new.secret.is_none() => old,
        _ => {
            let random = || Secret { key: format!("{:032x}", rand::random::<u128>()) };
            let secret = Some(new.secret.clone().unwrap_or_else(random));
            return vec![Change::Replace(Account { secret, ..new.clone() })];
        }
    };
    // Only `Replace` changes everything at once, and it needs the secret key. The type comes last,
    // because a super user that changes itself loses the right to go on.
    let mut changes = Vec::new();
    if !new.policies.is_empty() {
        changes.push(Change::PutPolicies(Policies { policies: new.policies.clone() }));
    }
    let resources = old.policies.iter().map(|policy| policy.resource.clone());
    let resources: Vec<_> = resources
        .filter(|resource| new.policies.iter().all(|policy| policy.resource != *resource))
        .collect();
    if !resources.is_empty() {
        changes.push(Change::DeletePolicies(Resources { resources }));
    }
    if (old.super_user, old.disabled) != (new.super_user, new.disabled) {
        changes.push(Change::Update(UserUpdate {
            secret: None,
            super_user: Some(new.super_user),
            disabled: Some(new.disabled),
        }));
    }
    changes
}
