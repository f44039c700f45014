//! updateQuota, quotaList.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ClientId, ConsumerGroup, Topic,
    admin::{LimitedKind, ListQuotasRequest, Quota, change_request::Change},
};
use serde::{Deserialize, Serialize};

use crate::{
    admin::session::{Session, change::change},
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
#[group(id = "of", required = true, multiple = false)]
pub(crate) struct QuotaTarget {
    /// Limits sends to this topic.
    #[arg(short = 't', long = "topic", group = "of")]
    topic: Option<Topic>,
    /// Limits deliveries to this consumer group.
    #[arg(short = 'g', long = "groupName", group = "of")]
    consumers: Option<ConsumerGroup>,
    /// Limits sends from and deliveries to this client.
    #[arg(short = 'i', long = "clientId", group = "of")]
    client: Option<ClientId>,
    /// Limits sends from and deliveries to all clients of this user together.
    #[arg(short = 'u', long = "username", alias = "user", group = "of")]
    user: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateQuota {
    #[command(flatten)]
    of: QuotaTarget,
    /// Messages per second on each broker; 0 is unlimited.
    #[arg(long = "messages", default_value_t = 0)]
    messages: u64,
    /// Body bytes per second on each broker; 0 is unlimited.
    #[arg(long = "bytes", default_value_t = 0, value_parser = proto::units::parse_size::<u64>)]
    bytes: u64,
}

/// A quota as the commands print it, and as `importMetadata` reads it.
#[derive(Deserialize, Serialize)]
#[serde(expecting = "a quota")]
pub(crate) struct QuotaEntry {
    pub(crate) of: String,
    pub(crate) name: String,
    pub(crate) messages_per_second: u64,
    pub(crate) bytes_per_second: u64,
}

#[derive(Serialize)]
struct Updated {
    done: &'static str,
    quota: QuotaEntry,
}

#[derive(Serialize)]
struct Quotas<'a> {
    quotas: &'a [QuotaEntry],
}

impl UpdateQuota {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let quota = self.quota()?;
        change(session, Change::PutQuota(quota.clone())).await?;

        let quota = entry(quota);
        let text = format!("quota of {} {} set", quota.of, quota.name);
        Ok(Report::new(Updated { done: "updated", quota }).line(text))
    }

    fn quota(&self) -> Result<Quota> {
        let (kind, name) = match &self.of {
            QuotaTarget { topic: Some(topic), .. } => (LimitedKind::Topic, topic.to_string()),
            QuotaTarget { consumers: Some(group), .. } => (LimitedKind::Group, group.to_string()),
            QuotaTarget { client: Some(client), .. } => (LimitedKind::Client, client.to_string()),
            QuotaTarget { user: Some(user), .. } => (LimitedKind::User, user.clone()),
            QuotaTarget { .. } => bail!("give one of -t, -g, -i and -u"),
        };
        Ok(Quota {
            kind: kind.into(),
            name,
            messages_per_second: self.messages,
            bytes_per_second: self.bytes,
            // The servers assign the version.
            version: 0,
        })
    }
}

pub(crate) async fn list(session: &Session) -> Result<Vec<Quota>, Failure> {
    let response = session.partial(ListQuotasRequest {}).await?;
    Failure::of(response.error).map(|()| response.quotas)
}

pub(crate) async fn list_quotas(session: &Session) -> Result<Report> {
    let quotas: Vec<_> = list(session).await?.into_iter().map(entry).collect();
    let report = Report::new(Quotas { quotas: &quotas });

    let mut rows = Rows::new(["of", "name", "messages/s", "bytes/s"]);
    for QuotaEntry { of, name, messages_per_second, bytes_per_second } in quotas {
        rows.push([of, name, messages_per_second.to_string(), bytes_per_second.to_string()]);
    }
    Ok(report.rows(rows))
}

pub(crate) fn entry(quota: Quota) -> QuotaEntry {
    let of = match quota.kind() {
        LimitedKind::Topic => "topic",
        LimitedKind::Group => "consumer group",
        LimitedKind::Client => "client",
        LimitedKind::User => "user",
        LimitedKind::Unspecified => "unknown",
    };
    let Quota { name, messages_per_second, bytes_per_second, .. } = quota;
    QuotaEntry { of: of.to_owned(), name, messages_per_second, bytes_per_second }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(flags: &str) -> Result<Quota, clap::Error> {
        #[derive(clap::Parser)]
        struct Only {
            #[command(flatten)]
            update: UpdateQuota,
        }
        let flags = std::iter::once("updateQuota").chain(flags.split_whitespace());
        let parsed = <Only as clap::Parser>::try_parse_from(flags)?;
        Ok(parsed.update.quota().expect("clap asks for one"))
    }

    #[test]
    fn a_quota_is_of_one_and_what_is_not_given_is_no_bound() {
        let of_topic = quota("-t orders --messages 5").unwrap();
        assert_eq!((of_topic.kind(), &*of_topic.name), (LimitedKind::Topic, "orders"));
        assert_eq!((of_topic.messages_per_second, of_topic.bytes_per_second), (5, 0));
        assert_eq!(quota("-g audit").unwrap().kind(), LimitedKind::Group);
        assert_eq!(quota("-i me").unwrap().kind(), LimitedKind::Client);
        assert!(quota("--messages 5").is_err());
        assert!(quota("-t orders -g audit").is_err());
    }
}
