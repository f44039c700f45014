//! Users and ACLs, as in RocketMQ's ACL 2.0.

use proto::users::{
    Account, ChangeUserRequest, ListUsersRequest, Policies, Policy, Record, Resources, Secret,
    UserUpdate, change_user_request::Change,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::admin;
use crate::{
    remoting::call::{Call, Outcome, json, success},
    status::remoting::Rejection,
};

const SUBJECT_PREFIX: &str = "User:";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UserInfo {
    password: Option<String>,
    user_type: Option<String>,
    user_status: Option<String>,
}

#[derive(Deserialize)]
struct AclInfo {
    subject: String,
    policies: Vec<PolicyInfo>,
}

#[derive(Deserialize)]
struct PolicyInfo {
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    resource: String,
    actions: Vec<String>,
    source_ips: Option<Vec<String>>,
    decision: String,
}

/// Whether `text` is `yes` or `no`. Anything else is an error, so that a typo grants nothing.
fn is(text: &str, yes: &str, no: &str) -> Result<bool, Rejection> {
    match [yes, no].iter().position(|known| known.eq_ignore_ascii_case(text.trim())) {
        Some(position) => Ok(position == 0),
        None => Err(Rejection::invalid(format!("{text:?} is neither {yes} nor {no}"))),
    }
}

fn update_of(call: &Call) -> Result<UserUpdate, Rejection> {
    let user: UserInfo = call.body()?;
    Ok(UserUpdate {
        secret: user.password.map(|key| Secret { key }),
        super_user: user.user_type.map(|text| is(&text, "Super", "Normal")).transpose()?,
        disabled: user.user_status.map(|text| is(&text, "disable", "enable")).transpose()?,
    })
}

fn user_of(subject: &str) -> Result<String, Rejection> {
    let name = subject.strip_prefix(SUBJECT_PREFIX).map(str::to_owned);
    name.ok_or_else(|| Rejection::invalid(format!("the subject must be {SUBJECT_PREFIX}NAME")))
}

async fn change(call: &mut Call, name: String, change: Change) -> Outcome {
    admin!(call, users.change_user, ChangeUserRequest { name, change: Some(change) });
    Ok(success())
}

pub(in crate::remoting) async fn create(call: &mut Call) -> Outcome {
    let user = update_of(call)?;
    let (super_user, disabled) = (user.super_user(), user.disabled());
    let account = Account { secret: user.secret, super_user, disabled, policies: Vec::new() };
    change(call, call.required("username")?, Change::Create(account)).await
}

pub(in crate::remoting) async fn update(call: &mut Call) -> Outcome {
    change(call, call.required("username")?, Change::Update(update_of(call)?)).await
}

pub(in crate::remoting) async fn delete(call: &mut Call) -> Outcome {
    change(call, call.required("username")?, Change::Delete(true)).await
}

pub(in crate::remoting) async fn put_acl(call: &mut Call) -> Outcome {
    let acl: AclInfo = call.body()?;
    let policy = |entry: Entry| {
        let (deny, source_ips) =
            (is(&entry.decision, "Deny", "Allow")?, entry.source_ips.unwrap_or_default());
        Ok(Policy { resource: entry.resource, actions: entry.actions, source_ips, deny })
    };
    let policies = acl.policies.into_iter().flat_map(|it| it.entries).map(policy);
    let policies = policies.collect::<Result<_, Rejection>>()?;
    change(call, user_of(&acl.subject)?, Change::PutPolicies(Policies { policies })).await
}

pub(in crate::remoting) async fn delete_acl(call: &mut Call) -> Outcome {
    let resources = call.frame.field("resource").map(str::to_owned).into_iter().collect();
    change(call, user_of(call.text("subject"))?, Change::DeletePolicies(Resources { resources }))
        .await
}

/// One user, or all for an empty name. With `auth.mode` off there are none.
async fn records(call: &mut Call, name: String) -> Result<Vec<Record>, Rejection> {
    if call.server.authorizer.is_none() {
        return Ok(Vec::new());
    }
    Ok(admin!(call, users.list_users, ListUsersRequest { name }).users)
}

/// As in RocketMQ, the body is empty if there is no such user.
pub(in crate::remoting) async fn get(call: &mut Call) -> Outcome {
    let found = records(call, call.required("username")?).await?;
    Ok(found.first().map_or_else(success, |record| json(&user_info(record))))
}

pub(in crate::remoting) async fn get_acl(call: &mut Call) -> Outcome {
    let found = records(call, user_of(call.text("subject"))?).await?;
    Ok(found.first().and_then(|record| acl_info(record, "")).map_or_else(success, |acl| json(&acl)))
}

pub(in crate::remoting) async fn list(call: &mut Call) -> Outcome {
    let all = records(call, String::new()).await?;
    Ok(json(
        &all.iter().filter(|it| it.name.contains(call.text("filter"))).map(user_info).collect(),
    ))
}

pub(in crate::remoting) async fn list_acls(call: &mut Call) -> Outcome {
    let all = records(call, String::new()).await?;
    let wanted = all
        .iter()
        .filter(|it| format!("{SUBJECT_PREFIX}{}", it.name).contains(call.text("subjectFilter")));
    Ok(json(&wanted.filter_map(|record| acl_info(record, call.text("resourceFilter"))).collect()))
}

/// Omits the secret key.
fn user_info(record: &Record) -> Value {
    let account = record.account.clone().unwrap_or_default();
    json!({
        "username": record.name,
        "userType": if account.super_user { "Super" } else { "Normal" },
        "userStatus": if account.disabled { "disable" } else { "enable" },
    })
}

/// `None` if no resource of the user's policies contains `resource`.
fn acl_info(record: &Record, resource: &str) -> Option<Value> {
    let entry = |policy: &Policy| {
        json!({
            "resource": policy.resource,
            "actions": policy.actions,
            "sourceIps": policy.source_ips,
            "decision": if policy.deny { "Deny" } else { "Allow" },
        })
    };
    let policies = record.account.as_ref()?.policies.iter();
    let entries: Vec<Value> =
        policies.filter(|it| it.resource.contains(resource)).map(entry).collect();
    let subject = format!("{SUBJECT_PREFIX}{}", record.name);
    (!entries.is_empty()).then(|| json!({ "subject": subject, "policies": [{ "policyType": "Custom", "entries": entries }] }))
}
