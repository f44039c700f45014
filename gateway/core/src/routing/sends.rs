//! Routes a gRPC send: to the owner of its message group or deduplication key, or to any broker group.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, join_all};
use proto::{BrokerName, SendMessageRequest, admin::TopicKeys, v2::SendMessageResponse};
use tonic::metadata::MetadataMap;

use super::{
    placement::{ordered_queue, owner_by_key},
    send_head::{SendHead, peek},
    topic_keys::Pauses,
};
use crate::{
    Caller, Gateway, TopicRoute,
    forward::{forwarder::ForwardContext, operation::SendMessage},
    status::{self, Refusal, batch},
};

/// A send and its origin.
#[derive(Clone, Copy)]
struct Sending<'a> {
    caller: &'a Caller,
    metadata: &'a MetadataMap,
    head: &'a SendHead,
    request: &'a SendMessageRequest,
}

/// The positions of a batch's messages, by the broker group that must store them.
type Owners = BTreeMap<BrokerName, Vec<usize>>;

impl Gateway {
    /// Sends to the broker group `wanted` if it can take the message; an empty name means any
    /// group.
    pub(crate) async fn send(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        wanted: &str,
        request: SendMessageRequest,
    ) -> Result<SendMessageResponse, Refusal> {
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired);
        }
        let head = peek(&request)?;
        let sending = Sending { caller, metadata, head: &head, request: &request };
        let cache = &self.inner.topic_keys;
        let forwarder = &self.inner.forwarder;
        let mut pauses = None;
        loop {
            let route = self.topic(caller, &head.topic, false).await?;
            let needs_keys = head.message_group.is_some() && route.placement.len() > 1;
            let keys = if needs_keys {
                cache.current(forwarder, &route).await
            } else {
                cache.current_if_known(forwarder, &route).await
            };
            let owner = match &head.message_group {
                Some(name) => Some(ordered_queue(&route, keys.as_deref(), name).0),
                None => match keys.as_deref().map(|keys| owners(&request, keys)) {
                    Some(owners) if owners.len() > 1 => {
                        return Ok(self.send_in_parts(sending, owners).await);
                    }
                    owners => owners.and_then(|owners| owners.into_keys().next()),
                },
            };
            let (group, response) = match owner {
                Some(group) => {
                    let response = self.send_to(sending, &group, false).await?;
                    (group, response)
                }
                None => self.send_to_any(sending, &route, keys.as_deref(), wanted).await?,
            };
            if !status::is_unavailable(response.status.as_ref()) {
                return Ok(response);
            }
            let pauses =
                pauses.get_or_insert_with(|| Pauses::new(caller.deadline, self.inner.config.hold));
            let is_placed = pauses.wait().await
                && Box::pin(cache.refresh(forwarder, &route, Some(&group))).await.is_some();
            if !is_placed {
                return Ok(response);
            }
        }
    }

    async fn send_to(
        &self,
        Sending { caller, metadata, head, request }: Sending<'_>,
        group: &BrokerName,
        can_reroute: bool,
    ) -> Result<SendMessageResponse, Refusal> {
        let hold = self.inner.config.hold;
        let context =
            ForwardContext { caller, metadata, group, retry: head.retry, hold, can_reroute };
        self.inner.forwarder.call_by_ref::<SendMessage>(&context, request).await
    }

    /// Returns the broker group that responded too.
    async fn send_to_any(
        &self,
        sending: Sending<'_>,
        route: &TopicRoute,
        keys: Option<&TopicKeys>,
        wanted: &str,
    ) -> Result<(BrokerName, SendMessageResponse), Refusal> {
        // The keys may be newer than the route.
        let placed = keys
            .and_then(|keys| keys.placement.as_ref())
            .map_or(&[][..], |placement| &placement.queues);
        let placed: Vec<BrokerName> =
            placed.iter().flat_map(|queue| queue.broker_name.parse()).collect();
        let open: Vec<_> = if placed.is_empty() {
            route.placement.iter().filter(|(_, queues)| *queues > 0).map(|(name, _)| name).collect()
        } else {
            placed.iter().collect()
        };
        let groups = self.rotate(&open, wanted, &sending.head.message_id);
        let mut reachable_after = groups.iter().skip(1).map(|(_, reachable)| *reachable);
        let mut end = Refusal::TopicNotFound(route.topic.clone());
        for (group, _) in &groups {
            // While another group can take the message, there is no point in waiting for this one.
            let can_reroute = reachable_after.next() == Some(true);
            let response = self.send_to(sending, group, can_reroute).await;
            match &response {
                Ok(_) => self.inner.suspects.clear(group),
                Err(Refusal::NoLeader { .. } | Refusal::Lost { .. } | Refusal::Timeout { .. }) => {
                    self.suspect(group);
                }
                Err(_) => {}
            }
            match response {
                Err(refusal @ Refusal::NoLeader { .. }) if can_reroute => end = refusal,
                response => return Ok(((*group).clone(), response?)),
            }
        }
        Err(end)
    }

    /// Sends each broker group its messages of a batch. Boxed, because a part may be split again.
    fn send_in_parts<'a>(
        &'a self,
        Sending { caller, metadata, request, .. }: Sending<'a>,
        owners: Owners,
    ) -> BoxFuture<'a, SendMessageResponse> {
        Box::pin(async move {
            let mut sends = Vec::with_capacity(owners.len());
            for positions in owners.values() {
                let messages = positions.iter().map(|at| request.messages[*at].clone()).collect();
                sends.push(self.send(caller, metadata, "", SendMessageRequest { messages }));
            }
            let responses = join_all(sends).await.into_iter().map(|response| {
                response.unwrap_or_else(|refusal| batch::failure(refusal.to_payload()))
            });
            batch::join(owners.into_values().zip(responses).collect())
        })
    }
}

/// Empty if any broker group may take the send. One without a key goes to any, which refuses it.
fn owners(request: &SendMessageRequest, keys: &TopicKeys) -> Owners {
    let mut owners = Owners::new();
    for (at, message) in request.messages.iter().enumerate() {
        let Some(owner) = owner_by_key(keys, message, false) else { return Owners::new() };
        owners.entry(owner).or_default().push(at);
    }
    owners
}
