//! Users and ACLs, as in RocketMQ's ACL 2.0.

use gateway_core::status::remoting::Rejection;
use proto::remoting;
use proto::users::{
    Account, ChangeUserRequest, ListUsersRequest, Policies, Policy, Record, Resources, Secret,
    UserUpdate, change_user_request::Change,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::admin;
use crate::call::{Call, Outcome, json, success};

const SUBJECT_PREFIX: &str = "User:";
const TOPIC_PREFIX: &str = "Topic:";
/// The only type of policy here. RocketMQ consults those of type `Default` only if no other matches.
const POLICY_TYPE: &str = "Custom";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UserInfo {
    password: Option<String>,
    user_type: Option<String>,
    user_status: Option<String>,
}

#[derive(Deserialize)]
struct AclInfo {
    subject: Option<String>,
    policies: Vec<PolicyInfo>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PolicyInfo {
    policy_type: Option<String>,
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

/// As in RocketMQ, a blank field counts as absent.
fn unless_blank<T: AsRef<str>>(text: Option<T>) -> Option<T> {
    text.filter(|text| !text.as_ref().trim().is_empty())
}

fn update_of(call: &Call) -> Result<UserUpdate, Rejection> {
    let user: UserInfo = call.body()?;
    let flag = |text: Option<String>, yes, no| {
        unless_blank(text).map(|text| is(&text, yes, no)).transpose()
    };
    Ok(UserUpdate {
        secret: unless_blank(user.password).map(|key| Secret { key }),
        super_user: flag(user.user_type, "Super", "Normal")?,
        disabled: flag(user.user_status, "disable", "enable")?,
    })
}

fn user_of(subject: &str) -> Result<String, Rejection> {
    let name = unless_blank(subject.strip_prefix(SUBJECT_PREFIX)).map(str::to_owned);
    name.ok_or_else(|| Rejection::invalid(format!("the subject must be {SUBJECT_PREFIX}NAME")))
}

fn check_policy_type(kind: Option<&str>) -> Result<(), Rejection> {
    match unless_blank(kind).filter(|kind| !kind.eq_ignore_ascii_case(POLICY_TYPE)) {
        Some(kind) => Err(Rejection::invalid(format!(
            "the policyType {kind} is not supported: all policies are {POLICY_TYPE}, and a Deny always wins"
        ))),
        None => Ok(()),
    }
}

/// A resource as classic tools name it: the trace topic is stored under another name.
fn shown_resource(resource: &str) -> String {
    let topic = resource.strip_prefix(TOPIC_PREFIX).map(remoting::topic_name);
    topic.map_or_else(|| resource.to_owned(), |topic| format!("{TOPIC_PREFIX}{topic}"))
}

async fn change(call: &mut Call, name: String, change: Change) -> Outcome {
    admin!(
        call,
        users.change_user,
        ChangeUserRequest { name, change: Some(change), dry_run: false }
    );
    Ok(success())
}

pub(crate) async fn create(call: &mut Call) -> Outcome {
    let user = update_of(call)?;
    let super_user = user.super_user();
    let disabled = user.disabled();
    let account = Account { secret: user.secret, super_user, disabled, policies: Vec::new() };
    change(call, call.required("username")?, Change::Create(account)).await
}

pub(crate) async fn update(call: &mut Call) -> Outcome {
    change(call, call.required("username")?, Change::Update(update_of(call)?)).await
}

pub(crate) async fn delete(call: &mut Call) -> Outcome {
    change(call, call.required("username")?, Change::Delete(true)).await
}

pub(crate) async fn put_acl(call: &mut Call) -> Outcome {
    let acl: AclInfo = call.body()?;
    acl.policies.iter().try_for_each(|policy| check_policy_type(policy.policy_type.as_deref()))?;
    let user = user_of(acl.subject.as_deref().unwrap_or(call.text("subject")))?;
    let policy = |entry: Entry| {
        let deny = is(&entry.decision, "Deny", "Allow")?;
        let source_ips = entry.source_ips.unwrap_or_default();
        Ok(Policy { resource: entry.resource, actions: entry.actions, source_ips, deny })
    };
    let policies = acl.policies.into_iter().flat_map(|policy| policy.entries).map(policy);
    let policies = policies.collect::<Result<_, Rejection>>()?;
    change(call, user, Change::PutPolicies(Policies { policies })).await
}

pub(crate) async fn delete_acl(call: &mut Call) -> Outcome {
    check_policy_type(call.frame.field("policyType"))?;
    let resources =
        unless_blank(call.frame.field("resource")).map(str::to_owned).into_iter().collect();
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
pub(crate) async fn get(call: &mut Call) -> Outcome {
    let name = unless_blank(call.optional("username")?);
    let found =
        records(call, name.ok_or_else(|| Rejection::invalid("the username is blank"))?).await?;
    Ok(found.first().map_or_else(success, |record| json(&user_info(record))))
}

pub(crate) async fn get_acl(call: &mut Call) -> Outcome {
    let found = records(call, user_of(call.text("subject"))?).await?;
    Ok(found.first().and_then(|record| acl_info(record, "")).map_or_else(success, |acl| json(&acl)))
}

pub(crate) async fn list(call: &mut Call) -> Outcome {
    let all = records(call, String::new()).await?;
    Ok(json(
        &all.iter()
            .filter(|user| user.name.contains(call.text("filter").trim()))
            .map(user_info)
            .collect(),
    ))
}

pub(crate) async fn list_acls(call: &mut Call) -> Outcome {
    let all = records(call, String::new()).await?;
    let wanted = all.iter().filter(|user| {
        format!("{SUBJECT_PREFIX}{}", user.name).contains(call.text("subjectFilter").trim())
    });
    Ok(json(
        &wanted.filter_map(|record| acl_info(record, call.text("resourceFilter").trim())).collect(),
    ))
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
            "resource": shown_resource(&policy.resource),
            "actions": policy.actions,
            "sourceIps": policy.source_ips,
            "decision": if policy.deny { "Deny" } else { "Allow" },
        })
    };
    let policies = record.account.as_ref()?.policies.iter();
    let entries: Vec<Value> = policies
        .filter(|policy| shown_resource(&policy.resource).contains(resource))
        .map(entry)
        .collect();
    let subject = format!("{SUBJECT_PREFIX}{}", record.name);
    (!entries.is_empty()).then(|| json!({ "subject": subject, "policies": [{ "policyType": POLICY_TYPE, "entries": entries }] }))
}
