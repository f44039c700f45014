//! Admin service calls, which model settings as registers and topics as a set.

use proto::{admin, v2};

use super::message::message_of;
use super::outcome::Failure;
use super::rpc::{DEADLINE, Rpc};
use crate::history::Response;

/// An element of the set is a topic named with this prefix and its number.
const LISTED: &str = "listed-";
/// Added to a register's value: a quota of 0 means no quota, and a small one would throttle
/// clients.
const QUOTA_BASE: u64 = 1_000_000;

/// Applies the common deadline to an admin call.
pub(super) async fn timed<T>(
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(DEADLINE, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(error)) => Err(Failure::of_error(&error)),
        Err(_) => {
            Err(Failure::Unknown { code: 0, message: "no response within the deadline".into() })
        }
    }
}

/// Converts the error in an admin response, if there is one.
pub(super) fn check_error(error: Option<admin::Error>) -> Result<(), Failure> {
    use admin::error::Fate;
    let Some(error) = error else { return Ok(()) };
    let code = 0;
    let message = error.message.clone();
    Err(match error.fate() {
        Fate::Rejected => Failure::Rejected { code, message },
        Fate::NotDone => Failure::NotDone { code, message },
        Fate::Unknown | Fate::Unspecified => Failure::Unknown { code, message },
    })
}

pub(super) async fn parked(rpc: &Rpc) -> Result<Response, Failure> {
    let mut txs = Vec::new();
    let mut after = String::new();
    loop {
        let request =
            admin::ListTransactionsRequest { parked_only: true, after, ..Default::default() };
        let response = timed(rpc.signed_admin().list_transactions(request)).await?;
        check_error(response.error)?;
        let Some(last) = response.transactions.last() else { break };
        after = last.transaction_id.clone();
        txs.extend(response.transactions.iter().filter_map(|t| message_of(&t.message_id)));
    }
    Ok(Response::Parked { txs })
}

/// The setting that backs a register, selected by the prefix of the register's name. Each is stored
/// differently.
#[derive(Clone, Copy)]
enum Setting {
    /// The quota of a topic, in messages per second.
    Quota,
    /// A consumer group's maximum delivery attempts.
    Attempts,
    /// A topic's number of queues.
    Queues,
}

impl Setting {
    fn of(register: &str) -> Self {
        match register.split('-').next() {
            Some("group") => Self::Attempts,
            Some("topic") => Self::Queues,
            _ => Self::Quota,
        }
    }
}

pub(super) async fn write(rpc: &Rpc, register: &str, value: u64) -> Result<Response, Failure> {
    use admin::change_request::Change;
    // The number of queues and of attempts must be at least 1.
    let positive = u32::try_from(value + 1).unwrap_or(u32::MAX);
    let mut admin = rpc.signed_admin();
    let error = match Setting::of(register) {
        Setting::Quota => {
            let quota = admin::Quota {
                kind: admin::LimitedKind::Topic.into(),
                name: register.to_owned(),
                messages_per_second: value + QUOTA_BASE,
                bytes_per_second: 0,
                version: 0,
            };
            let request = admin::ChangeRequest { change: Some(Change::PutQuota(quota)) };
            timed(admin.change(request)).await?.error
        }
        Setting::Attempts => {
            let change = admin::GroupSpec {
                group: register.to_owned(),
                max_attempts: Some(positive),
                ..Default::default()
            };
            timed(Box::pin(admin.alter_spec(admin::AlterSpecRequest::from(change)))).await?.error
        }
        Setting::Queues => timed(admin.put_topic(topic(register, positive))).await?.error,
    };
    check_error(error)?;
    Ok(Response::Write {})
}

pub(super) async fn read(rpc: &Rpc, register: &str) -> Result<Response, Failure> {
    let mut admin = rpc.signed_admin();
    let value = match Setting::of(register) {
        Setting::Quota => {
            let response = timed(admin.list_quotas(admin::ListQuotasRequest {})).await?;
            check_error(response.error)?;
            let quota = response.quotas.iter().find(|quota| quota.name == register);
            quota.map(|quota| quota.messages_per_second.saturating_sub(QUOTA_BASE))
        }
        Setting::Attempts => {
            let response = timed(admin.list_groups(admin::ListGroupsRequest {})).await?;
            check_error(response.error)?;
            let group = response.groups.iter().find(|group| group.group == register);
            group.map(|group| u64::from(group.max_attempts).saturating_sub(1))
        }
        Setting::Queues => {
            let response = timed(admin.list_topics(admin::ListTopicsRequest {})).await?;
            check_error(response.error)?;
            let mut configs = response.topics.iter().filter_map(|topic| topic.config.as_ref());
            let config = configs.find(|config| config.topic == register);
            config.map(|config| u64::from(config.queues).saturating_sub(1))
        }
    };
    Ok(Response::Read { value })
}

/// A request that creates or updates a topic for normal messages.
fn topic(name: &str, queues: u32) -> admin::PutTopicRequest {
    let config = admin::TopicConfig {
        topic: name.to_owned(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    admin::PutTopicRequest { config: Some(config), ..Default::default() }
}

pub(super) async fn extend(rpc: &Rpc, name: &str, queues: u32) -> Result<Response, Failure> {
    check_error(timed(rpc.signed_admin().put_topic(topic(name, queues))).await?.error)?;
    Ok(Response::Extend {})
}

pub(super) async fn add(rpc: &Rpc, element: u64) -> Result<Response, Failure> {
    let request =
        admin::PutTopicRequest { create_only: true, ..topic(&format!("{LISTED}{element}"), 1) };
    check_error(timed(rpc.signed_admin().put_topic(request)).await?.error)?;
    Ok(Response::Add {})
}

pub(super) async fn remove(rpc: &Rpc, element: u64) -> Result<Response, Failure> {
    use admin::change_request::Change;
    let change = Some(Change::DeleteTopic(format!("{LISTED}{element}")));
    check_error(timed(rpc.signed_admin().change(admin::ChangeRequest { change })).await?.error)?;
    Ok(Response::Remove {})
}

pub(super) async fn list(rpc: &Rpc) -> Result<Response, Failure> {
    let response = timed(rpc.signed_admin().list_topics(admin::ListTopicsRequest {})).await?;
    check_error(response.error)?;
    let names = response.topics.iter().filter_map(|t| t.config.as_ref()).map(|c| c.topic.as_str());
    let elements = names.filter_map(|name| name.strip_prefix(LISTED)?.parse().ok()).collect();
    Ok(Response::List { elements })
}
