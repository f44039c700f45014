//! The admin `Change` RPC: deletions, quotas and live settings.

use std::time::Instant;

use proto::acl;
use proto::admin::change_request::Change;
use proto::admin::{self, ChangeRequest, LimitedKind};

use crate::machine::{PutLiveSetting, Quota, QuotaTarget, Rejection};
use crate::operations::Broker;
use crate::replica::Error;

/// Performs one change. Returns false if there was nothing to delete. That is not an error, because
/// a deletion retried after a lost response must still succeed.
pub(super) async fn change(
    broker: &Broker,
    request: ChangeRequest,
    deadline: Instant,
) -> Result<bool, Error> {
    let deletes = matches!(request.change, Some(Change::DeleteTopic(_) | Change::DeleteGroup(_)));
    match perform(broker, request, deadline).await {
        Ok(()) => Ok(true),
        Err(Error::Rejected(Rejection::TopicNotFound | Rejection::GroupNotFound)) if deletes => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

async fn perform(broker: &Broker, request: ChangeRequest, deadline: Instant) -> Result<(), Error> {
    let missing = Error::BadSetting { field: "change", why: "is missing" };
    match request.change.ok_or(missing)? {
        Change::DeleteTopic(topic) => broker.drop_topic(topic.parse()?, deadline).await,
        Change::DeleteGroup(group) => broker.catalog.delete_group(group.parse()?, deadline).await,
        Change::PutQuota(wire) => {
            let quota = Quota {
                messages_per_second: wire.messages_per_second,
                bytes_per_second: wire.bytes_per_second,
            };
            broker.quotas.put_quota(quota_target(&wire)?, quota, wire.version, deadline).await
        }
        Change::RetireTopic(retire) => {
            return broker.remove_drained_topic(retire.topic.parse()?, deadline).await;
        }
        Change::PutLiveSetting(wire) => {
            let admin::LiveSetting { key, value, broker_name: _, version } = wire;
            let long = |text: &str| text.len() > PutLiveSetting::MAX_BYTES;
            if long(&key) || value.as_deref().is_some_and(long) {
                let why = "is longer than 1024 bytes";
                return Err(Error::BadSetting { field: "the setting", why });
            }
            broker.replica.put_live_setting(key, value, version, deadline).await
        }
    }
}

pub fn quota_target(wire: &admin::Quota) -> Result<QuotaTarget, Error> {
    Ok(match wire.kind() {
        LimitedKind::Topic => QuotaTarget::Topic(wire.name.parse()?),
        LimitedKind::Group => QuotaTarget::Group(wire.name.parse()?),
        LimitedKind::Client => QuotaTarget::Client(wire.name.parse()?),
        LimitedKind::User => {
            let why = "is not a valid name of a user";
            acl::check_user_name(&wire.name)
                .map_err(|_| Error::BadSetting { field: "name", why })?;
            QuotaTarget::User(wire.name.clone())
        }
        LimitedKind::Unspecified => {
            let why = "must be a topic, a consumer group, a client or a user";
            return Err(Error::BadSetting { field: "kind", why });
        }
    })
}

/// Converts a quota and its version for a listing.
pub(super) fn quota(of: QuotaTarget, quota: Quota, version: u64) -> admin::Quota {
    let (kind, name) = match of {
        QuotaTarget::Topic(topic) => (LimitedKind::Topic, topic.to_string()),
        QuotaTarget::Group(group) => (LimitedKind::Group, group.to_string()),
        QuotaTarget::Client(client) => (LimitedKind::Client, client.to_string()),
        QuotaTarget::User(user) => (LimitedKind::User, user),
    };
    admin::Quota {
        kind: kind.into(),
        name,
        messages_per_second: quota.messages_per_second,
        bytes_per_second: quota.bytes_per_second,
        version,
    }
}
