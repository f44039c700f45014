//! Relays the requests of classic tools to clients, and `consumeMessageDirectly` to gRPC consumers
//! too.

use std::time::Instant;

use gateway_core::status::verification::failure;
use proto::classic::{Frame, Relay};
use proto::remoting::Ticket;
use proto::{ClientId, Topic, v2};

use super::QueryOps;
use crate::operations::clients::CONSUME_MESSAGE_DIRECTLY;
use crate::replica::Error;

impl QueryOps {
    /// Sends a request to a client and returns its response; `None` if it is not connected.
    pub(crate) async fn relay(
        &self,
        relay: Relay,
        deadline: Instant,
    ) -> Result<Option<Frame>, Error> {
        if let Some(response) = self.clients.relay(&relay, deadline).await? {
            return Ok(Some(response));
        }

        // Of all requests, only this one has a counterpart for gRPC consumers.
        let request = relay.request.filter(|request| request.code == CONSUME_MESSAGE_DIRECTLY);
        let fields = request.unwrap_or_default().fields;
        let ticket = fields.get("msgId").and_then(|id| Ticket::bits_in(id));
        let (Some(ticket), Some(topic)) = (ticket, fields.get("topic")) else { return Ok(None) };

        let Ok(id) = relay.client_id.parse::<ClientId>() else { return Ok(None) };
        let client = self.clients.registry().get(id.as_str()).cloned();
        let member = client.filter(|client| {
            client.group.as_ref().is_some_and(|group| group.as_str() == relay.group)
        });
        let Some(member) = member else { return Ok(None) };

        Ok(match self.message_to_verify(ticket, &topic.parse()?, deadline).await? {
            Some(message) => self.clients.verify_message(&id, &member, message, deadline).await,
            None => Some(failure("no message has this id; it may have expired".to_owned())),
        })
    }

    async fn message_to_verify(
        &self,
        ticket: u64,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Option<v2::Message>, Error> {
        let Some((queue, Some(offset))) = self.locate(ticket, Some(topic), "", deadline).await?
        else {
            return Ok(None);
        };

        let read = || match self.view.queue_entry(topic, queue.id, offset)? {
            Some(entry) => self.messages.for_listener(topic, queue.id, &entry),
            None => Ok(None),
        };
        self.view.fetching(deadline, read).await
    }
}
