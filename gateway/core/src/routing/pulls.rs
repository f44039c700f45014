//! Routes pulls and offset requests, and assigns the queues of a topic to pull consumers.

use std::sync::Arc;

use proto::{
    BrokerName, ClientId, ConsumerGroup, QueueId, Topic, clock, limits,
    v2::{
        ClientType, GetOffsetRequest, GetOffsetResponse, MessageQueue, PullMessageRequest,
        QueryOffsetRequest, QueryOffsetResponse, UpdateOffsetRequest, UpdateOffsetResponse,
    },
};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, Gateway, PullStream, TopicRoute,
    capacity::account::Account,
    forward::{
        forwarder::ForwardContext,
        operation::offsets::{
            GetOffset, ListMembers, MembersQuery, PullCall, PullMessage, QueryOffset, UpdateOffset,
        },
        retry::Retry,
    },
    routing::route::group_of,
    status::Refusal,
};

impl Gateway {
    pub(crate) async fn pull(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: PullMessageRequest,
        account: &Arc<Account>,
    ) -> Result<PullStream, Refusal> {
        let group = self.queue_owner(caller, request.message_queue.as_ref()).await?;
        // A pull may wait for a leader as long as it may wait for messages.
        let wait = request.long_polling_timeout.as_ref().and_then(clock::duration);
        let wait = wait.unwrap_or(limits::LONG_POLL_MAX).min(limits::LONG_POLL_MAX);
        let hold = wait.max(self.inner.config.hold);
        let retry = Retry::Idempotent;
        let can_reroute = false;
        let context = ForwardContext { caller, metadata, group: &group, retry, hold, can_reroute };
        let call = PullCall { request, account: Arc::clone(account) };
        self.poll::<PullMessage>(&context, call, |call| {
            call.request.long_polling_timeout = Some(prost_types::Duration::default());
        })
        .await
    }

    /// A commit never moves an offset back, so it is safe to retry.
    pub(crate) async fn update_offset(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: UpdateOffsetRequest,
    ) -> Result<UpdateOffsetResponse, Refusal> {
        let group = self.queue_owner(caller, request.message_queue.as_ref()).await?;
        self.forward_idempotent::<UpdateOffset>(caller, metadata, &group, request).await
    }

    pub(crate) async fn get_offset(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: GetOffsetRequest,
    ) -> Result<GetOffsetResponse, Refusal> {
        let group = self.queue_owner(caller, request.message_queue.as_ref()).await?;
        self.forward_idempotent::<GetOffset>(caller, metadata, &group, request).await
    }

    pub(crate) async fn query_offset(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: QueryOffsetRequest,
    ) -> Result<QueryOffsetResponse, Refusal> {
        let group = self.queue_owner(caller, request.message_queue.as_ref()).await?;
        self.forward_idempotent::<QueryOffset>(caller, metadata, &group, request).await
    }

    /// The broker group that holds a queue. An offset is meaningless in another group, so the
    /// request must name one unless the topic has only one.
    async fn queue_owner(
        &self,
        caller: &Caller,
        queue: Option<&MessageQueue>,
    ) -> Result<BrokerName, Refusal> {
        let topic = Topic::from_resource(queue.and_then(|queue| queue.topic.as_ref()))?;
        let named = queue.and_then(|queue| queue.broker.as_ref()).map(|broker| &broker.name);
        let named = named.filter(|name| !name.is_empty());
        // The route of a dead-letter topic may shrink with its first dead letter.
        if topic.is_dead_letters()
            && let Some(group) = named.and_then(|name| group_of(name))
            && self.directory().group(&group).is_some()
        {
            return Ok(group);
        }

        let route = self.topic_to_consume(caller, &topic, false).await?;
        let mut placed = route.placement.iter().map(|(name, _)| name);
        let owner = match named {
            Some(name) => {
                let group = group_of(name);
                placed.find(|placed| Some(*placed) == group.as_ref())
            }
            None if route.placement.len() == 1 => placed.next(),
            None => None,
        };
        owner.cloned().ok_or(Refusal::NoSuchQueue)
    }

    /// The queues assigned to the caller if it is a pull consumer; otherwise `None`.
    pub(crate) async fn share(
        &self,
        caller: &Caller,
        group: &ConsumerGroup,
        route: &TopicRoute,
    ) -> Result<Option<Vec<(BrokerName, QueueId)>>, Refusal> {
        let Some(own) = &caller.client_id else { return Ok(None) };
        if self.inner.registry.lock().kind(own) != Some(ClientType::PullConsumer) {
            return Ok(None);
        }
        // All access points query the same leader, or their assignments would differ while a
        // membership change propagates. Every leader knows every member, so another can take over
        // if it fails.
        let hosts: Vec<_> = route.placement.iter().map(|(name, _)| name.clone()).collect();
        let hold = self.inner.config.hold;
        let forwarder = &self.inner.forwarder;
        let query = MembersQuery { group: group.clone(), topic: route.topic.clone() };
        let members = forwarder.call_any::<ListMembers>(caller, &hosts, query, hold).await?;
        let read_counts = self.inner.queue_configs.read_counts(forwarder, route).await;
        Ok(Some(share(&read_counts, members, own)))
    }
}

/// The queues of one member: each gets a contiguous range, and the first members get one more if
/// they do not divide evenly. `own` counts as a member even before the leader knows it.
fn share(
    placement: &[(BrokerName, u32)],
    mut members: Vec<ClientId>,
    own: &ClientId,
) -> Vec<(BrokerName, QueueId)> {
    if !members.contains(own) {
        members.push(own.clone());
    }
    members.sort();
    let at = members.iter().position(|member| member == own).expect("it is one of them");
    let ids = |(name, queues): &(BrokerName, u32)| {
        let name = name.clone();
        (0..*queues).map(move |id| (name.clone(), QueueId(id)))
    };
    let queues: Vec<_> = placement.iter().flat_map(ids).collect();
    let each = queues.len() / members.len();
    let more = queues.len() % members.len();
    let start = each * at + at.min(more);
    let end = start + each + usize::from(at < more);
    queues[start..end].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(n: usize) -> ClientId {
        format!("client-{n}").parse().expect("valid")
    }

    #[test]
    fn every_queue_is_in_one_share_and_shares_are_even() {
        let name = |n: u32| format!("broker-{n}").parse::<BrokerName>().expect("valid");
        for (first, second, members) in (0..5).flat_map(|a| {
            (0..5).flat_map(move |b| (1..9_usize).map(move |members| (a, b, members)))
        }) {
            let placement = [(name(1), first), (name(2), second)];
            let all: Vec<ClientId> = (0..members).map(client).collect();
            let shares: Vec<_> =
                all.iter().map(|own| share(&placement, all.clone(), own)).collect();
            let ids =
                placement.iter().flat_map(|(b, q)| (0..*q).map(|id| (b.clone(), QueueId(id))));
            assert_eq!(shares.concat(), ids.collect::<Vec<_>>());
            let sizes = || shares.iter().map(Vec::len);
            assert!(sizes().max() <= sizes().min().map(|least| least + 1));
        }
    }

    #[test]
    fn who_is_not_known_yet_has_a_share_all_the_same() {
        let placement = [("broker-a".parse().expect("valid"), 4)];
        let ids = |share: Vec<(BrokerName, QueueId)>| {
            share.into_iter().map(|(_, id)| id.0).collect::<Vec<_>>()
        };
        assert_eq!(ids(share(&placement, vec![], &client(1))), [0, 1, 2, 3]);
        assert_eq!(ids(share(&placement, vec![client(0)], &client(1))), [2, 3]);
    }
}
