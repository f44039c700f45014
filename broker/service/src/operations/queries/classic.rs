//! Finds messages by ticket, key, id or offset.

use std::time::Instant;

use proto::ErrorChain;
use proto::classic::Search;
use proto::classic::Stored;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::remoting::Ticket;
use proto::{Queue, QueueOffset, Topic};
use tracing::warn;

use super::QueryOps;
use super::query::{MAX_RESULTS, Partial, Query, RESPONSE_BYTES};
use super::search::{Hit, PageLimits};
use crate::machine::Rejection;
use crate::replica::Error;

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
        let has_id = |message: &BorrowedMessage<'_>| message.message_id() == message_id.as_bytes();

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
                    let read = || self.messages.inspect(&queue, offset, has_id);
                    if message_id.is_empty() || self.view.fetching(deadline, read).await? {
                        found.push((queue, Some(offset)));
                    }
                }
            }
            Some(Ticket::Half(number)) => {
                if let Some(half) = self.view.transaction(number)
                    && (message_id.is_empty()
                        || self.view.inspect(half.position, half.len, has_id)?)
                {
                    found.push((Queue { topic: half.topic, id: half.queue }, None));
                }
            }
            Some(Ticket::Timer(_)) => {}
        }
        found.retain(|(queue, _)| topic.is_none_or(|topic| *topic == queue.topic));
        if found.len() == 1 {
            return Ok(found.pop());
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
            None => self.look_up_as_sent(&query, deadline).await,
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

        let with_ticket = |Hit { queue, entry, message }| {
            let tickets = self.view.read(|state| state.tickets(&query.topic, queue));
            Stored { message, ticket: tickets(entry.offset) }
        };
        Ok(found.into_iter().map(with_ticket).collect())
    }

    async fn look_up_as_sent(&self, query: &Query, deadline: Instant) -> Result<Vec<Hit>, Error> {
        let (candidates, _) = self.find_candidates(query, Partial::Refused, deadline).await?;

        let limits =
            PageLimits { messages: query.most.clamp(1, MAX_RESULTS), bytes: RESPONSE_BYTES };
        let wants = |message: &BorrowedMessage<'_>| query.question.wants(message);
        self.page(&query.topic, &mut candidates.into_iter(), wants, limits, deadline).await
    }
}
