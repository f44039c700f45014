//! Admin service calls, which model settings as registers and topics as a set.

use proto::{admin, v2};

use super::message::message_of;
use super::outcome::Failure;
use super::rpc::{DEADLINE, Rpc};
use crate::history::Answer;

/// Elements of listed sets are topics with this in front of their number.
const LISTED: &str = "listed-";
/// A quota of 0 is none at all, and a small one would hold somebody back.
const ZERO: u64 = 1_000_000;

/// An administrative call within the deadline of all calls.
pub(super) async fn bounded<T>(
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(DEADLINE, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(error)) => Err(Failure::of_error(&error)),
        Err(_) => Err(Failure::Unknown { code: 0, message: "no answer in time".into() }),
    }
}

/// The error inside an administrative answer, if there is one.
pub(super) fn refused(error: Option<admin::Error>) -> Result<(), Failure> {
    use admin::error::Fate;
    let Some(error) = error else { return Ok(()) };
    let (code, message) = (0, error.message.clone());
    Err(match error.fate() {
        Fate::Rejected => Failure::Rejected { code, message },
        Fate::NotDone => Failure::NotDone { code, message },
        Fate::Unknown | Fate::Unspecified => Failure::Unknown { code, message },
    })
}

pub(super) async fn parked(rpc: &Rpc) -> Result<Answer, Failure> {
    let (mut txs, mut after) = (Vec::new(), String::new());
    loop {
        let request =
            admin::ListTransactionsRequest { parked_only: true, after, ..Default::default() };
        let answer = bounded(rpc.signed_admin().list_transactions(request)).await?;
        refused(answer.error)?;
        let Some(last) = answer.transactions.last() else { break };
        after = last.transaction_id.clone();
        txs.extend(answer.transactions.iter().filter_map(|t| message_of(&t.message_id)));
    }
    Ok(Answer::Parked { txs })
}

/// What is a register here: a setting of something that has the register's name, which begins with what
/// that is. Settings are stored in ways of their own.
#[derive(Clone, Copy)]
enum Setting {
    /// The quota of a topic, in messages per second.
    Quota,
    /// Deliveries before a consumer group gives a message up.
    Attempts,
    /// Queues of a topic.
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

pub(super) async fn write(rpc: &Rpc, register: &str, value: u64) -> Result<Answer, Failure> {
    use admin::change_request::Change;
    // A topic has a queue, and a group tries once, at least.
    let above_none = u32::try_from(value + 1).unwrap_or(u32::MAX);
    let mut admin = rpc.signed_admin();
    let error = match Setting::of(register) {
        Setting::Quota => {
            let quota = admin::Quota {
                kind: admin::LimitedKind::Topic.into(),
                name: register.to_owned(),
                messages_per_second: value + ZERO,
                bytes_per_second: 0,
                version: 0,
            };
            let request = admin::ChangeRequest { change: Some(Change::PutQuota(quota)) };
            bounded(admin.change(request)).await?.error
        }
        Setting::Attempts => {
            let config = admin::GroupConfig {
                group: register.to_owned(),
                max_attempts: above_none,
                ..Default::default()
            };
            let request = admin::PutGroupRequest { config: Some(config) };
            bounded(admin.put_group(request)).await?.error
        }
        Setting::Queues => bounded(admin.put_topic(topic(register, above_none))).await?.error,
    };
    refused(error)?;
    Ok(Answer::Write {})
}

pub(super) async fn read(rpc: &Rpc, register: &str) -> Result<Answer, Failure> {
    let mut admin = rpc.signed_admin();
    let value = match Setting::of(register) {
        Setting::Quota => {
            let answer = bounded(admin.list_quotas(admin::ListQuotasRequest {})).await?;
            refused(answer.error)?;
            let quota = answer.quotas.iter().find(|quota| quota.name == register);
            quota.map(|quota| quota.messages_per_second.saturating_sub(ZERO))
        }
        Setting::Attempts => {
            let answer = bounded(admin.list_groups(admin::ListGroupsRequest {})).await?;
            refused(answer.error)?;
            let group = answer.groups.iter().find(|group| group.group == register);
            group.map(|group| u64::from(group.max_attempts).saturating_sub(1))
        }
        Setting::Queues => {
            let answer = bounded(admin.list_topics(admin::ListTopicsRequest {})).await?;
            refused(answer.error)?;
            let mut configs = answer.topics.iter().filter_map(|topic| topic.config.as_ref());
            let config = configs.find(|config| config.topic == register);
            config.map(|config| u64::from(config.queues).saturating_sub(1))
        }
    };
    Ok(Answer::Read { value })
}

/// A topic for normal messages, which is made or changed.
fn topic(name: &str, queues: u32) -> admin::PutTopicRequest {
    let config = admin::TopicConfig {
        topic: name.to_owned(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    admin::PutTopicRequest { config: Some(config), ..Default::default() }
}

pub(super) async fn extend(rpc: &Rpc, name: &str, queues: u32) -> Result<Answer, Failure> {
    refused(bounded(rpc.signed_admin().put_topic(topic(name, queues))).await?.error)?;
    Ok(Answer::Extend {})
}

pub(super) async fn add(rpc: &Rpc, element: u64) -> Result<Answer, Failure> {
    let request =
        admin::PutTopicRequest { create_only: true, ..topic(&format!("{LISTED}{element}"), 1) };
    refused(bounded(rpc.signed_admin().put_topic(request)).await?.error)?;
    Ok(Answer::Add {})
}

pub(super) async fn remove(rpc: &Rpc, element: u64) -> Result<Answer, Failure> {
    use admin::change_request::Change;
    let change = Some(Change::DeleteTopic(format!("{LISTED}{element}")));
    refused(bounded(rpc.signed_admin().change(admin::ChangeRequest { change })).await?.error)?;
    Ok(Answer::Remove {})
}

pub(super) async fn list(rpc: &Rpc) -> Result<Answer, Failure> {
    let answer = bounded(rpc.signed_admin().list_topics(admin::ListTopicsRequest {})).await?;
    refused(answer.error)?;
    let names = answer.topics.iter().filter_map(|t| t.config.as_ref()).map(|c| c.topic.as_str());
    let elements = names.filter_map(|name| name.strip_prefix(LISTED)?.parse().ok()).collect();
    Ok(Answer::List { elements })
}
