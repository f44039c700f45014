//! Message queries: chooses the broker groups and merges their responses.

use std::cmp::Reverse;

use proto::{
    BrokerName, Topic,
    admin::{
        Error, InFlight, ListInFlightRequest, ListInFlightResponse, ListTimersRequest,
        ListTimersResponse, QueryMessagesRequest, QueryMessagesResponse, TrackMessageRequest,
        TrackMessageResponse, query_messages_request::By,
    },
};

use super::{
    AdminFanout, calls,
    fanout::{chosen, rejected},
    merge::Responses,
};
use crate::{Caller, status::Refusal};

impl AdminFanout {
    pub(super) async fn query_leaders(
        &self,
        caller: &Caller,
        request: QueryMessagesRequest,
    ) -> Result<QueryMessagesResponse, Error> {
        self.query(caller, request, None).await
    }

    /// `own` is this node's result for its own broker group, if it may serve the query.
    pub(super) async fn query(
        &self,
        caller: &Caller,
        request: QueryMessagesRequest,
        own: Option<(BrokerName, QueryMessagesResponse)>,
    ) -> Result<QueryMessagesResponse, Error> {
        let own = match own {
            // No other broker group is involved.
            Some((name, response)) if request.broker_name == name.as_str() => return Ok(response),
            own => own,
        };
        let mut owners = self.owners(caller, &request.topic, &request.broker_name).await?;
        let by_offset = matches!(request.by, Some(By::Place(_)));
        if by_offset && owners.len() > 1 {
            return Err(rejected("an offset needs a broker name".to_owned()));
        }
        let own = own.filter(|(name, _)| owners.contains(name));
        owners.retain(|owner| own.as_ref().is_none_or(|(name, _)| owner != name));
        let mut responses =
            self.call_each::<calls::QueryMessages>(caller, owners, request.clone()).await;
        responses.extend(own.map(|(name, response)| (name, Ok(response))));
        let responses = Responses::of(responses, |response| response.error.take());
        let error = responses.error();
        let mut truncated = responses.succeeded.iter().any(|response| response.truncated);
        let mut messages: Vec<_> =
            responses.succeeded.into_iter().flat_map(|a| a.messages).collect();
        if matches!(request.by, Some(By::MessageId(_) | By::Key(_))) {
            messages.sort_by_key(|message| Reverse(message.stored_ms));
        } else {
            let place =
                |a: &proto::admin::StoredMessage| (a.broker_name.clone(), a.queue_id, a.offset);
            messages.sort_by_key(place);
        }
        let limit = if request.max == 0 { usize::MAX } else { request.max as usize };
        truncated |= messages.len() > limit;
        messages.truncate(limit);
        Ok(QueryMessagesResponse { error, messages, truncated })
    }

    /// One range of timers per broker group, sorted by broker name.
    pub(super) async fn timers(
        &self,
        caller: &Caller,
        request: ListTimersRequest,
    ) -> Result<ListTimersResponse, Error> {
        let owners = self.owners(caller, &request.topic, &request.broker_name).await?;
        let responses = self.call_each::<calls::ListTimers>(caller, owners, request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        // A broker group that lacks the topic has no timers.
        let error = responses.error_unless_known();
        let mut stretches: Vec<_> =
            responses.succeeded.into_iter().flat_map(|a| a.stretches).collect();
        stretches.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        Ok(ListTimersResponse { error, stretches })
    }

    pub(super) async fn track(
        &self,
        caller: &Caller,
        request: TrackMessageRequest,
    ) -> Result<TrackMessageResponse, Error> {
        let owners = self.owners(caller, &request.topic, &request.broker_name).await?;
        let [group] = &owners[..] else {
            return Err(rejected("an offset needs a broker name".to_owned()));
        };
        self.call::<calls::TrackMessage>(caller, group, request.clone()).await
    }

    /// The in-flight messages of all broker groups. A broker group that does not know the consumer
    /// group has delivered nothing to it.
    pub(super) async fn in_flight(
        &self,
        caller: &Caller,
        request: ListInFlightRequest,
    ) -> Result<ListInFlightResponse, Error> {
        let responses =
            self.call_all::<calls::ListInFlight>(caller, request, |a| a.error.take()).await?;
        let error = responses.error_unless_known();
        let truncated = responses.succeeded.iter().any(|response| response.truncated);
        let mut messages: Vec<_> =
            responses.succeeded.into_iter().flat_map(|a| a.messages).collect();
        messages.sort_by(|a, b| {
            let place = |m: &InFlight| (m.topic.clone(), m.broker_name.clone());
            (place(a), a.queue_id, a.offset).cmp(&(place(b), b.queue_id, b.offset))
        });
        Ok(ListInFlightResponse { error, messages, truncated })
    }

    /// The broker groups that host the topic, or only the named one.
    pub(super) async fn owners(
        &self,
        caller: &Caller,
        topic: &str,
        named: &str,
    ) -> Result<Vec<BrokerName>, Error> {
        let topic: Topic = topic.parse().map_err(|error| Refusal::from(error).to_admin())?;
        if !named.is_empty()
            && self.hosts_of(topic.as_str()).iter().any(|host| host.as_str() == named)
        {
            // Asking the leaders would wait for the broker groups that are down.
            return chosen(&self.groups(caller).await?, &[named.to_owned()]);
        }

        let placed = self.current_hosts(caller, &topic).await?;
        let placed = placed.ok_or_else(|| Refusal::TopicNotFound(topic).to_admin())?;
        let named = if named.is_empty() { vec![] } else { vec![named.to_owned()] };
        chosen(&placed, &named)
    }
}
