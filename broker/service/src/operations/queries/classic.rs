//! Finds messages by ticket, key, id or offset.

use std::time::Instant;

use proto::ErrorChain;
use proto::classic::Search;
use proto::classic::Stored;
use proto::remoting::Ticket;
use proto::{Filter, Queue, QueueOffset, TagFilter, Topic};
use tracing::warn;

use super::QueryOps;
use super::query::Partial;
use super::query::{Query, RESPONSE_BYTES};
use crate::machine::Rejection;
use crate::operations::messages::Body;
use crate::replica::{Error, ResponseSize};

impl QueryOps {
    /// The queue of the message that a ticket names and, unless it is a half message, its offset.
    /// `None` if there is no such message, it is not of this topic or id, or it is ambiguous.
    pub(crate) async fn locate(
        &self,
        ticket: u64,
        topic: Option<&Topic>,
        message_id: &str,
        deadline: Instant,
    ) -> Result<Option<(Queue, Option<QueueOffset>)>, Error> {
        // A ticket came from a leader, and this one has applied what earlier ones committed.
        let mut found = Vec::new();
        match Ticket::from_bits(ticket) {
            // The only match may be the message of another topic than the caller means.
            Some(Ticket::Entry(_))
                if topic.is_none()
                    && message_id.is_empty()
                    && self.view.read(|state| state.is_ambiguous_ticket(ticket)) => {}
            Some(Ticket::Entry(_)) | None => {
                for (queue, offset) in self.view.read(|state| state.entries_of(ticket)) {
                    let read = || self.messages.classic_message(&queue, offset);
                    let system = self.view.fetching(deadline, read).await?.system_properties;
                    found.push((queue, Some(offset), system.unwrap_or_default().message_id));
                }
            }
            Some(Ticket::Half(number)) => {
                if let Some(half) = self.view.transaction(number) {
                    let system =
                        self.view.decode_message(half.position, half.len)?.system_properties;
                    let queue = Queue { topic: half.topic, id: half.queue };
                    found.push((queue, None, system.unwrap_or_default().message_id));
                }
            }
            Some(Ticket::Timer(_)) => {}
        }
        found.retain(|(queue, _, id)| {
            topic.is_none_or(|topic| *topic == queue.topic)
                && (message_id.is_empty() || id == message_id)
        });
        if found.len() == 1 {
            return Ok(found.pop().map(|(queue, offset, _)| (queue, offset)));
        }
        // A deposed leader may not have the message.
        self.replica.catch_up(deadline).await?;
        Ok(None)
    }

    /// The messages that match, with their bodies as they were sent. Linearizable.
    pub(crate) async fn classic_query(
        &self,
        query: Query,
        search: Option<Search>,
        deadline: Instant,
    ) -> Result<Vec<Stored>, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        let found = match search {
            Some(search) => self.search(&query, search, deadline).await,
            None => {
                self.look_up(&query, Partial::Refused, deadline).await.map(|result| result.found)
            }
        };
        let found = match found {
            // Tools ask every broker group of the cluster.
            Err(Error::TopicNotFound(_) | Error::Rejected(Rejection::QueueNotFound { .. })) => {
                return Ok(Vec::new());
            }
            Err(error @ Error::Tier(_)) => {
                warn!(
                    topic = %query.topic,
                    error = %ErrorChain(&error),
                    "classic query failed; Apache's client shows no message of this broker group"
                );
                return Err(error);
            }
            found => found?,
        };
        let all = Filter::Tags(TagFilter::ALL);
        let mut stored = Vec::new();
        let mut size = ResponseSize::unlimited();
        for found in found {
            // A query by id has not decompressed GZIP bodies yet.
            if size.bytes() >= RESPONSE_BYTES {
                break;
            }
            let read = || {
                self.messages.stored(
                    &query.topic,
                    found.queue,
                    &found.entry,
                    &all,
                    Body::AsSent,
                    &mut size,
                )
            };
            let packed = self.view.fetching(deadline, read).await?;
            let tickets = self.view.read(|state| state.tickets(&query.topic, found.queue));
            let ticket = tickets(found.entry.offset);
            stored.extend(packed.map(|packed| Stored { message: packed.bytes, ticket }));
        }
        Ok(stored)
    }
}
