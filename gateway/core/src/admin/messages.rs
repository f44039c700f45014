//! Imports messages at the broker groups of their topic.

use futures::future::join_all;
use prost::Message as _;
use proto::{
    BrokerName, Topic,
    admin::{
        Error, ImportMessagesRequest, ImportMessagesResponse, ImportedMessage, QueueConfig,
        TopicKeys, error::Fate,
    },
    classic,
    queues::can_write,
    tag_hash,
};

use super::{AdminFanout, calls, fanout::rejected, merge::Responses};
use crate::{
    Caller, TopicRoute,
    routing::{
        placement::{nth_queue, ordered_queue, owner_by_key},
        topic_keys::fetch_newest,
    },
    status::Refusal,
};

impl AdminFanout {
    pub(super) async fn import(
        &self,
        caller: &Caller,
        mut request: ImportMessagesRequest,
    ) -> Result<ImportMessagesResponse, Error> {
        let topic: Topic =
            request.topic.parse().map_err(|error| Refusal::from(error).to_admin())?;
        let versions = self.versions(caller, &self.groups(caller).await?, &topic).await;
        let route = versions.newest()?.ok_or_else(|| Refusal::TopicNotFound(topic).to_admin())?;
        if !can_write(route.permission) || route.placement.iter().all(|(_, queues)| *queues == 0) {
            return Err(rejected(format!("topic {} is not writable", route.topic)));
        }
        let config = fetch_newest(&self.forwarder, route).await;
        let Some(QueueConfig { keys, .. }) = config else {
            let message =
                format!("no broker group of {} has responded; nothing was stored", route.topic);
            return Err(Error { fate: Fate::NotDone.into(), message, ..Default::default() });
        };
        for (position, message) in (0..).zip(&mut request.messages) {
            message.position = position;
            place(message, route, keys.as_ref())?;
        }

        let mut response = ImportMessagesResponse::default();
        let hosts: Vec<_> = route.placement.iter().map(|(name, _)| name.clone()).collect();
        if request.dry_run || request.skip_known {
            // After a change of the placement, any host may have a message.
            let mut check = request.clone();
            check.dry_run = true;
            let parts = self.call_each::<calls::ImportMessages>(caller, hosts.clone(), check);
            let parts = Responses::of(parts.await, |part| part.error.take());
            parts.error().map_or(Ok(()), Err)?;
            add_quotas(&mut response, &parts.succeeded);
            response.has_offloaded = parts.succeeded.iter().any(|part| part.has_offloaded);
            response.known = parts.succeeded.into_iter().flat_map(|part| part.known).collect();
            response.known.sort_unstable();
            response.known.dedup();
        }
        if request.dry_run {
            return Ok(response);
        }
        let mut messages = std::mem::take(&mut request.messages);
        messages.retain(|message| response.known.binary_search(&message.position).is_err());
        let calls = hosts.into_iter().filter_map(|host| {
            let mut part = request.clone();
            part.messages
                .extend(messages.extract_if(.., |message| message.broker_name == host.as_str()));
            // The nonce makes a retry safe.
            (!part.messages.is_empty())
                .then(|| self.call_each::<calls::ImportMessages>(caller, vec![host], part))
        });
        let parts = join_all(calls.collect::<Vec<_>>()).await.into_iter().flatten().collect();
        let parts = Responses::of(parts, |part| part.error.take());
        response.error = parts.error();
        response.stored = parts.succeeded.iter().map(|part| part.stored).sum();
        response.conflicts.extend(parts.succeeded.iter().flat_map(|part| &part.conflicts));
        response.conflicts.sort_unstable();
        add_quotas(&mut response, &parts.succeeded);
        Ok(response)
    }
}

/// Keeps the lowest limits. 0 is no limit.
fn add_quotas(merged: &mut ImportMessagesResponse, parts: &[ImportMessagesResponse]) {
    let lowest =
        |limits: [u64; 2]| limits.into_iter().filter(|limit| *limit > 0).min().unwrap_or(0);

    for part in parts {
        merged.quota_messages_per_second =
            lowest([merged.quota_messages_per_second, part.quota_messages_per_second]);
        merged.quota_bytes_per_second =
            lowest([merged.quota_bytes_per_second, part.quota_bytes_per_second]);
    }
}

/// Replaces the origin of a message with its destination.
fn place(
    message: &mut ImportedMessage,
    route: &TopicRoute,
    keys: Option<&TopicKeys>,
) -> Result<(), Error> {
    let decoded = classic::Message::decode(message.message.clone());
    let undecodable = |_| rejected(format!("message {} cannot be decoded", message.position));
    let system = decoded.map_err(undecodable)?.system_properties.unwrap_or_default();
    let order_key = [system.message_group, system.lite_topic].into_iter().flatten();
    let is_origin = |(name, queues): &(BrokerName, u32)| {
        name.as_str() == message.broker_name && message.queue_id < *queues
    };
    let (mut broker, mut queue) = match order_key.into_iter().find(|key| !key.is_empty()) {
        Some(key) => {
            let (broker, queue) = ordered_queue(route, keys, &key);
            message.broker_name = broker.to_string();
            message.queue_id = queue.0;
            return Ok(());
        }
        None if route.placement.iter().any(is_origin) => {
            (message.broker_name.clone(), message.queue_id)
        }
        None => {
            let first = tag_hash(&message.broker_name) % u64::from(u32::MAX);
            let (broker, queue) = nth_queue(route, first + u64::from(message.queue_id));
            (broker.to_string(), queue.0)
        }
    };
    let owner = keys.and_then(|keys| owner_by_key(keys, &message.message, true));
    if let Some((name, queues)) =
        route.placement.iter().find(|host| Some(&host.0) == owner.as_ref())
    {
        broker = name.to_string();
        queue %= (*queues).max(1);
    }
    message.broker_name = broker;
    message.queue_id = queue;
    Ok(())
}
